"""The mount, in both of its modes."""

import os

from ..users import User
from ..world import World
from .posix import Posix


class Mount(Posix):
    durability = "close"

    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, f"{world.mount_point(self.durability)}{root}", user)

    def create_snapshot(self, name: str) -> None:
        self.mkdir(f".snapshot/{name}")

    def delete_snapshot(self, name: str) -> None:
        with self.user.acting():
            os.rmdir(self.absolute(f".snapshot/{name}"))


class DeferringMount(Mount):
    durability = "fsync"
