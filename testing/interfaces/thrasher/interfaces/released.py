"""`ashlar fs` and the mount of the newest release, as clients of this version's cluster."""

import os

from ..users import User
from ..world import World
from .command_line import CommandLine
from .mount import Mount


def released_program() -> str:
    return os.environ["ASHLAR_RELEASED"]


class ReleasedCommandLine(CommandLine):
    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, root, user)
        self.program = released_program()


class ReleasedMount(Mount):
    def local_directory(self, world: World, root: str) -> str:
        return f"{world.mount_point('released', program=released_program())}{root}"
