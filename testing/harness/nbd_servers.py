"""Starts `ashlar nbd`."""

import os
import re
import signal
import subprocess
import tempfile
from pathlib import Path

from harness.cluster import Cluster
from harness.wait import wait_until


class NbdServer:
    """A server process. It is killed with the cluster."""

    def __init__(self, cluster: Cluster, path: str, *options: str, listen: str = "") -> None:
        self.directory = Path(tempfile.mkdtemp(dir=cluster.root))
        self.socket = self.directory / "s"
        self.log = self.directory / "log"
        command = [cluster.ashlar, "nbd", path, f"--listen={listen or self.socket}", f"--config={cluster.root}/client.toml", *options]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)
        cluster.callback(self.stop, signal.SIGKILL)

    def address(self) -> str:
        """Waits until the server is ready, and returns its address."""

        def announced() -> list[str]:
            if self.process.poll() is not None:
                raise RuntimeError(f"the server ended with status {self.process.returncode}:\n{self.log.read_text()}")
            return re.findall(r"is ready on (.*)\n", self.log.read_text())

        return wait_until("the NBD server is ready", announced)[0]

    def uri(self, export: str = "") -> str:
        address = self.address()
        return f"nbd+unix:///{export}?socket={address}" if os.sep in address else f"nbd://{address}/{export}"

    def stop(self, number: int = signal.SIGTERM) -> int:
        self.process.send_signal(number)
        return self.process.wait(120)

    def failure(self) -> tuple[int, str]:
        """Waits until the server ends by itself, and returns its exit code and output."""
        return self.process.wait(120), self.log.read_text()
