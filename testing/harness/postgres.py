"""Runs Debian's PostgreSQL as the user `postgres`, without a TCP port. Needs root."""

import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any

from harness.wait import wait_until

USER = "postgres"
INSTALLATIONS = Path("/usr/lib/postgresql")
# Crash recovery syncs every file of the data directory, and replays the log.
START_TIMEOUT = 600


def programs() -> Path | None:
    """Returns the directory with the programs of the latest installed server."""
    servers = INSTALLATIONS.glob("*/bin/postgres")
    return max((server.parent for server in servers), key=lambda directory: float(directory.parent.name), default=None)


class Postgres:
    """A server with its data in `data`. Its socket and its log are in `runtime`, on a local disk."""

    def __init__(self, data: Path, runtime: Path, settings: list[str]) -> None:
        self.data = data
        self.runtime = runtime
        self.settings = settings
        self.log = runtime / "server.log"
        self.server: subprocess.Popen[str] | None = None
        for directory in (data, runtime):
            directory.mkdir(mode=0o700)
            shutil.chown(directory, USER, USER)

    def spawn(self, program: str, *arguments: str | Path, **options: Any) -> subprocess.Popen[str]:
        environment = {"PGHOST": str(self.runtime), "PGDATA": str(self.data), "PGDATABASE": "postgres", "LC_ALL": "C"}
        identity: dict[str, Any] = {"user": USER, "group": USER, "extra_groups": []}
        return subprocess.Popen([programs() / program, *arguments], cwd=self.runtime, env=environment, text=True, **identity, **options)

    def run(self, program: str, *arguments: str | Path) -> str:
        """Runs a program of PostgreSQL, and returns its output."""
        process = self.spawn(program, *arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        output, errors = process.communicate()
        if process.returncode != 0:
            raise RuntimeError(f"{program} ended with status {process.returncode}:\n{output}{errors}")
        return output

    def query(self, statement: str) -> list[list[int]]:
        """Returns the rows of a statement whose columns are integers."""
        output = self.run("psql", "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--command", statement)
        return [[int(value) for value in line.split("|")] for line in output.splitlines()]

    def create(self, scale: int, *initdb_options: str) -> None:
        """Creates a database with the tables of pgbench, and leaves the server running."""
        self.run("initdb", "--data-checksums", "--auth=trust", *initdb_options)
        self.start()
        self.run("pgbench", "--initialize", "--quiet", f"--scale={scale}")

    def start(self) -> None:
        """Starts the server, and waits for the end of its recovery. A crash of one of its processes ends the server."""
        settings = ["listen_addresses=", f"unix_socket_directories={self.runtime}", "restart_after_crash=off", *self.settings]
        with self.log.open("a") as log:
            earlier_bytes = log.tell()
            server = self.server = self.spawn("postgres", *(f"--{setting}" for setting in settings), stdout=log, stderr=log)

        def is_ready() -> bool:
            if server.poll() is not None:
                raise RuntimeError(f"PostgreSQL did not start:\n{self.log.read_text()[-4000:]}")
            return b"ready to accept connections" in self.log.read_bytes()[earlier_bytes:]

        wait_until("PostgreSQL accepts connections", is_ready, timeout=START_TIMEOUT)

    def stop(self) -> None:
        """Stops the server with a checkpoint."""
        if self.end(signal.SIGINT) != 0:
            raise RuntimeError(f"PostgreSQL did not stop cleanly:\n{self.log.read_text()[-4000:]}")

    def abort(self) -> None:
        """Ends the server, if it runs, without writing anything. The next start performs crash recovery."""
        if self.server:
            self.end(signal.SIGQUIT)

    def end(self, how: signal.Signals) -> int:
        server, self.server = self.server, None
        server.send_signal(how)
        return server.wait()
