"""`ashlar fs` and the mount of the newest release and of version 0.3.0, as clients of this version's cluster."""

import errno
from dataclasses import replace
from pathlib import Path

from harness.releases import LAST_RELEASE, RELEASE_0_3, released_program

from ..users import User
from ..world import Credential, World
from .command_line import CommandLine
from .mount import Mount


class ReleasedCommandLine(CommandLine):
    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, root, user)
        self.program = released_program(LAST_RELEASE)


class ReleasedMount(Mount):
    def local_directory(self, world: World, root: str) -> str:
        return f"{world.mount_point('released', program=released_program(LAST_RELEASE))}{root}"


class LegacyCommandLine(CommandLine):
    # Version 0.3.0 leaves a file to the recovery if its append exceeds a quota, and other writers are refused until that ends.
    dialect = replace(CommandLine.dialect, faulty_errors=(errno.EDQUOT,))

    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, root, user)
        self.program = released_program(RELEASE_0_3)
        # Version 0.3.0 can mix two contents of a file that changes during a copy, so its calls are not interrupted.
        self.relay = None

    def config(self) -> Path:
        return self.world.config(self.user, credential=Credential.KEY)


class LegacyMount(Mount):
    # Version 0.3.0 fails a write that replaces more extents than one commit may change.
    dialect = replace(Mount.dialect, faulty_errors=(errno.EFBIG,), protects_writers=False)

    def local_directory(self, world: World, root: str) -> str:
        return f"{world.mount_point('0.3', program=released_program(RELEASE_0_3), can_sign_in=False)}{root}"
