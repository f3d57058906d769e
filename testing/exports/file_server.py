"""A cluster, and a Debian system that exports it by following docs/exports.md. Both use the loopback network of the test."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness.cluster import Cluster
from harness.commands import ASHLAR, CHECKOUT, TOOLS, run
from harness.nspawn import boot, mount_copy
from harness.wait import wait_until

PAGE = CHECKOUT / "docs/exports.md"
BLOCK = re.compile(r"(?:`(?P<file>/[^`\n]+)`:\n\n)?```(?P<language>\w+)\n(?P<text>.*?)```", re.DOTALL)
ADDRESS = "127.0.0.1"
EXPORT = "/srv/ashlar/shared"
SHARE = "shared"
PASSWORD = "password-of-the-test"
TEAM = 3000
NFS_READY = "NFS SERVER INITIALIZED"
# In seconds.
TIMEOUT = 120


@dataclass(frozen=True)
class Account:
    name: str
    # Also the primary gid.
    uid: int
    groups: tuple[int, ...] = ()


ANN = Account("ann", 2001, (TEAM,))
BOB = Account("bob", 2002)


@dataclass
class FileServer:
    cluster: Cluster
    systemd_pid: str

    def path(self, path: str) -> Path:
        """Returns the path at which the test reaches a file of the server."""
        return Path(f"/proc/{self.systemd_pid}/root{path}")

    def try_run(self, *command: str) -> subprocess.CompletedProcess[str]:
        enter = ["nsenter", "--all", "--root", "--wd", f"--target={self.systemd_pid}"]
        environment = {"PATH": "/usr/sbin:/usr/bin", "LANG": "C.UTF-8"}
        return subprocess.run([*enter, *command], env=environment, check=False, input="", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600)

    def shell(self, script: str) -> str:
        done = self.try_run("sh", "-ec", script)
        if done.returncode != 0:
            raise RuntimeError(f"{script} ended with status {done.returncode}:\n{done.stdout}\n{self.logs()}")
        return done.stdout

    def logs(self) -> str:
        return self.try_run("sh", "-c", "journalctl --lines=30; tail --lines=20 /var/log/ganesha/ganesha.log /var/log/samba/log.smbd").stdout

    def follow_page(self) -> None:
        """Saves each file and runs each command. Only the first block has the administrator's key."""
        administration, *blocks = BLOCK.finditer(PAGE.read_text())
        self.shell(f"export ASHLAR_CONFIG=/cluster/client.toml\n{administration['text']}")
        shutil.rmtree(self.path("/cluster"))
        for block in blocks:
            if block["language"] == "sh":
                self.shell(block["text"])
            else:
                assert block["file"], f"the page names no file for:\n{block['text']}"
                self.path(block["file"]).parent.mkdir(exist_ok=True)
                self.path(block["file"]).write_text(block["text"])

    def add_accounts(self) -> None:
        self.shell(f"groupadd --gid {TEAM} team")
        for account in (ANN, BOB):
            self.shell(f"useradd --uid {account.uid} --user-group --groups '{','.join(map(str, account.groups))}' {account.name}")
            self.shell(f"printf '%s\\n' {PASSWORD} {PASSWORD} | smbpasswd -s -a {account.name}")

    def count_nfs_events(self, text: str) -> int:
        return self.path("/var/log/ganesha/ganesha.log").read_text().count(text)

    def kill_mount(self) -> None:
        """Returns when both servers have restarted."""
        starts = self.count_nfs_events(NFS_READY)
        self.shell("systemctl kill --kill-whom=main --signal=KILL ashlar-export")
        wait_until("Ganesha has restarted", lambda: self.count_nfs_events(NFS_READY) > starts, TIMEOUT)
        wait_until("Samba has restarted", lambda: self.try_run("systemctl", "is-active", "smbd").returncode == 0, TIMEOUT)


@contextmanager
def start_file_server(directory: Path) -> Iterator[FileServer]:
    with Cluster(ASHLAR, directory / "cluster", 1, durability="close", keys=True) as cluster:
        cluster.start()
        root = mount_copy(TOOLS / "file-server", directory)
        (root / "cluster").mkdir()
        for name in ("client.toml", "cluster.key", "secrets.key"):
            shutil.copy(cluster.root / name, root / "cluster")
        (root / "etc/hostname").write_text("files\n")
        (root / "etc/hosts").write_text(f"{ADDRESS} localhost files\n")
        (root / "etc/resolv.conf").write_text(f"nameserver {ADDRESS}\n")
        run("systemctl", f"--root={root}", "mask", "timers.target")
        options = [f"--bind-ro={Path(ASHLAR).resolve()}:/usr/bin/ashlar", "--bind=/dev/fuse", "--resolv-conf=off", "--link-journal=no"]
        # Ganesha opens files by handle. With this target, only the services of the page start.
        with boot(root, directory / "console", *options, "--system-call-filter=open_by_handle_at", "systemd.unit=basic.target") as pid:
            server = FileServer(cluster, pid)
            server.shell("systemctl start basic.target")
            server.follow_page()
            server.add_accounts()
            wait_until("the grace period is over", lambda: server.count_nfs_events("NOT IN GRACE"), TIMEOUT)
            yield server
