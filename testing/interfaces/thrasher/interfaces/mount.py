"""The mount, in both of its modes."""

import os

from ..users import User
from ..world import World
from .posix import Posix


class Mount(Posix):
    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, self.local_directory(world, root), user)

    def local_directory(self, world: World, root: str) -> str:
        """Returns where a directory of the cluster appears on this machine."""
        return f"{world.mount_point('close', '-o', 'durability=close')}{root}"

    def create_snapshot(self, name: str) -> None:
        self.mkdir(f".snapshot/{name}")

    def delete_snapshot(self, name: str) -> None:
        with self.user.acting():
            os.rmdir(self.absolute(f".snapshot/{name}"))


class CachingMount(Mount):
    """A mount that watches directories, and thus sees the changes of other clients with a delay."""

    def local_directory(self, world: World, root: str) -> str:
        return f"{world.mount_point('caching', '-o', 'attr_timeout=60s')}{root}"


class DeferringMount(Mount):
    def local_directory(self, world: World, root: str) -> str:
        return f"{world.mount_point('fsync', '-o', 'durability=fsync')}{root}"
