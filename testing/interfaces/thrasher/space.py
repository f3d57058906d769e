"""Compares the space on the disks with what the files need, and with what the cluster reports."""

from contextlib import suppress

from harness.wait import wait_until

from .world import REPLICATION, World

# The header and the checksums of a replica, and the rounding of its length to pages.
OVERHEAD = 12 << 10


def measure(world: World) -> int:
    """Returns the allocated bytes of all replicas."""
    total = 0
    for path in [*world.root.glob("dn*/final/**/*"), *world.root.glob("dn*/containers/*")]:
        with suppress(FileNotFoundError):
            total += path.lstat().st_blocks * 512
    return total


def find_excess(world: World) -> str | None:
    status = world.status()
    measured = measure(world)
    reported = status["space"]["used"]
    slack = status["blocks"] * REPLICATION * OVERHEAD + measured // 100
    if abs(measured - reported) > slack:
        return f"the replicas take {measured} bytes, and status reports {reported}"
    held = sum(status["occupancy"][holder] for holder in ("trash", "snapshots", "uploads"))
    bound = 2 * (REPLICATION * status["bytes"] + held) + slack
    return f"the replicas take {measured} bytes, and may take {bound}: {status}" if measured > bound else None


def check_space(world: World) -> str | None:
    """Ends all grace periods. Returns a problem unless the disks then hold at most twice what the files need, as `status` reports."""
    world.run("admin", "reclaim", "--keep-trash", "--yes")
    try:
        wait_until("the space is reclaimed", lambda: not find_excess(world), interval=0.5)
    except TimeoutError:
        return find_excess(world)
    return None
