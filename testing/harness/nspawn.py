"""Boots a copy of a Debian system with systemd."""

import itertools
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.commands import run
from harness.wait import wait_until

MACHINE_NUMBERS = itertools.count()


def mount_copy(system: Path, directory: Path) -> Path:
    """Returns the root of a writable copy of a system, whose changes are stored in `directory`."""
    for name in ("root", "upper", "work"):
        (directory / name).mkdir()
    run("mount", "-t", "overlay", "-o", f"lowerdir={system},upperdir={directory}/upper,workdir={directory}/work", "debian", directory / "root")
    return directory / "root"


@contextmanager
def boot(root: Path, console: Path, *arguments: str) -> Iterator[str]:
    """Runs systemd-nspawn with further arguments, and yields the process id of the system's systemd."""
    # Its control groups are below one of its own, so that several machines can run at a time.
    name = f"{os.getpid()}-{next(MACHINE_NUMBERS)}"
    groups = [Path(path) / f"ashlar-test-{name}" for path in ("/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/systemd")]
    groups = [group for group in groups if (group.parent / "cgroup.procs").exists()]
    for group in groups:
        group.mkdir()
    enter = "".join(f"echo $$ >{group}/cgroup.procs; " for group in groups) + 'exec "$@"'
    options = ["--boot", "--register=no", "--keep-unit", "--console=pipe", f"--machine=m{name}"]
    with console.open("w") as log:
        command = ["sh", "-c", enter, "-", "systemd-nspawn", f"--directory={root}", *options, *arguments]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def find_systemd() -> str | None:
        assert process.poll() is None, console.read_text()
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
        return next((pid for pid in children if Path(f"/proc/{pid}/root/run/systemd/private").exists()), None)

    try:
        yield wait_until("systemd has started", find_systemd, timeout=120)
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(180)
        run("find", *groups, "-depth", "-type", "d", "-delete")
