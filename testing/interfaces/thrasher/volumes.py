"""The volumes of the CSI driver."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import cast

from harness.csi_client import CsiClient
from harness.wait import wait_until

from .tree import name_of, parent
from .users import OWNER
from .world import World

CONTROLLER = "/kubernetes"
MOUNT = "mount-volumes"
# More than any trial stores.
CAPACITY = 1 << 40


def target_path(world: World, root: str) -> Path:
    """Returns where the volume with this directory is published."""
    return world.root / f"pod-{name_of(parent(root))}"


def replace_mount(world: World) -> None:
    """Kills the process of the mount, so that the trial runs on a successor that has never looked up the volume."""
    arguments = cast(list[str], world.processes[MOUNT].args)
    world.kill(MOUNT)
    world.spawn(MOUNT, *arguments[1:])


@contextmanager
def published_volume(world: World) -> Iterator[str]:
    """Creates and publishes a volume, and yields its directory in the cluster."""
    socket = world.root / "csi.sock"
    if "csi" not in world.processes:
        # The controller would create it as private, and the other interfaces could not reach the volume.
        world.observer.makedirs(f"{CONTROLLER}/volumes")
        services = [f"--controller={CONTROLLER}", "--node-id=node", f"--volumes={world.root}/{MOUNT}"]
        world.spawn("csi", "csi", f"--endpoint={socket}", *services, f"--config={world.root}/client.toml")
        # gRPC would wait a second before it connects again.
        wait_until("the CSI driver listens", lambda: world.check() or socket.exists())
        world.mount_point(MOUNT.removeprefix("mount-"), f"--subdir={CONTROLLER}/volumes", "-o", f"keeper={socket}.keeper")
    driver = CsiClient(socket)
    with driver.channel:
        volume = driver.create(world.new_name(), CAPACITY)
        root = f"{CONTROLLER}/volumes/{volume}/data"
        world.run("fs", "chown", f"{OWNER.uid}:{OWNER.gid}", root)
        target = driver.publish(volume, target_path(world, root))
        replace_mount(world)
        try:
            yield root
        finally:
            driver.unpublish(volume, target)
