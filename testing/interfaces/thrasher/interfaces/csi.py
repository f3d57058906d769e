"""A volume that the node service of the CSI driver has published, as a pod sees it."""

from ..volumes import target_path
from ..world import World
from .mount import Mount


class Csi(Mount):
    @classmethod
    def reaches(cls, is_volume: bool) -> bool:
        return is_volume

    def local_directory(self, world: World, root: str) -> str:
        return str(target_path(world, root))
