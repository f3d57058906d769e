"""What the tests of the files of `make dist` share. ASHLAR_DIST names their directory."""

import os
import subprocess
import tarfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness.wait import wait_until

DIST = Path(os.environ["ASHLAR_DIST"]).resolve()
CONTENT = os.urandom(3 << 20)


def unpack_program(architecture: str, directory: Path) -> Path:
    [archive] = DIST.glob(f"ashlar-*-linux-{architecture}.tar.gz")
    with tarfile.open(archive) as files:
        files.extractall(directory / "archive")
    return next(directory.glob("archive/*/bin/ashlar"))


@contextmanager
def quickstart(command: Sequence[str | Path], output: Path, *options: str) -> Iterator[subprocess.Popen[bytes]]:
    with output.open("w") as log, subprocess.Popen([*command, "quickstart", *options], stdout=log, stderr=log) as process:
        try:
            wait_until("the cluster is ready", lambda: "ashlar is ready" in output.read_text() or process.poll() is not None)
            assert process.poll() is None, output.read_text()
            yield process
        finally:
            process.terminate()
    assert process.returncode == 0, output.read_text()
