"""Claims about what a migrated warehouse meets: names of other interfaces, huge sparse files, job files, and the trash."""

import json
import os
import re
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import hdfs
import hdfs_native
from block_tokens import Stream
from hadoop import HdfsCluster
from stores import wait_until
from wire import WireClient, greeting

TRASH_SECONDS = 4


class WarehouseClaims(WireClient):
    def __init__(self, cluster: HdfsCluster, scratch: Path) -> None:
        super().__init__(cluster)
        self.empty = scratch / "empty"
        self.empty.touch()
        self.web = hdfs.InsecureClient(f"http://{cluster.address}", user="root")

    def doctor(self) -> str:
        command = [self.cluster.ashlar, "admin", "doctor", f"--config={self.cluster.root}/client.toml"]
        return subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True).stdout

    def claim_every_listed_name_leads_to_its_file(self) -> None:
        names = ["10:00", "10%3A00", "10\uf03a00", "caf\udce9", "café"]
        self.cluster.run("fs", "mkdir", "/names")
        for length, name in enumerate(names, start=1):
            self.cluster.run("fs", "put", self.empty, f"/names/{name}")
            self.cluster.run("fs", "truncate", f"--size={length}", f"/names/{name}")
        native = hdfs_native.Client(f"hdfs://{self.cluster.address}")
        listed = [entry.path for entry in native.list_status("/names")]
        assert listed == [f"/names/{name}" for name in self.web.list("/names")] and ":" not in "".join(listed)
        assert sorted(native.get_file_info(path).length for path in listed) == [1, 2, 3, 4, 5]
        for path in listed:
            native.rename(path, f"{path}.moved", False)
        for name in names:
            self.cluster.run("fs", "rm", f"/names/{name}.moved")

    def claim_listing_of_huge_files_needs_little_memory(self) -> None:
        self.cluster.run("fs", "mkdir", "/huge")
        # The last file has 2 million blocks.
        for name, size in [("a", "125GiB"), ("b", "125GiB"), ("c", "125GiB"), ("d", "256TiB")]:
            self.cluster.run("fs", "put", self.empty, f"/huge/{name}")
            self.cluster.run("fs", "truncate", f"--size={size}", f"/huge/{name}")
        status = Path(f"/proc/{self.cluster.processes['hd1'].pid}/status")
        before = int(re.findall(r"VmHWM:\s+(\d+)", status.read_text())[0])
        pages = [self.call("getListing", {1: "/huge", 2: after, 3: 1})[1] for after in (b"", b"b")]
        # A page ends with the flag for further entries.
        assert [page[-1] for page in pages] == [1, 0] and max(map(len, pages)) < 8 << 20
        assert int(re.findall(r"VmHWM:\s+(\d+)", status.read_text())[0]) - before < 64 << 10
        self.web.delete("/huge", recursive=True)

    def claim_job_files_do_not_degrade_a_small_cluster(self) -> None:
        self.web.write("/job.jar", os.urandom(100_000), replication=10)
        assert self.web.status("/job.jar")["replication"] == 10
        # A new leader counts all blocks again.
        self.cluster.kill("nn1")
        self.cluster.start_servers()
        counts = wait_until("the blocks are counted", lambda: (found := self.cluster.status().get("redundancy")) and found.get("scanned_blocks") and found)
        assert counts["under_replicated"] == 0, json.dumps(counts)
        self.cluster.start()

    def claim_superuser_has_its_hadoop_names(self) -> None:
        hdfs.InsecureClient(f"http://{self.cluster.address}", user="hdfs").makedirs("/staging")
        for user, owner in [("hdfs", "hdfs"), ("nobody", "hdfs"), ("root", "root")]:
            status = hdfs.InsecureClient(f"http://{self.cluster.address}", user=user).status("/staging")
            assert (status["owner"], status["group"]) == (owner, "supergroup"), user

    def claim_trash_counts_from_the_removal(self) -> None:
        trash = "/user/nobody/.Trash"
        self.web.makedirs(f"{trash}/keep")
        self.web.write("/removed/Current/table", b"old")
        self.web.set_times("/removed/Current/table", modification_time=1000)
        self.cluster.run("fs", "chown", "-R", "nobody", "/user/nobody", "/removed")
        removed_at = time.monotonic()
        self.web.rename("/removed/Current", f"{trash}/Current")
        wait_until("the trash is empty", lambda: self.web.list(trash) == ["keep"])
        assert time.monotonic() - removed_at >= TRASH_SECONDS

    def claim_trash_keeps_what_its_owner_cannot_delete(self) -> None:
        trash = "/user/nobody/.Trash"
        self.web.write("/removed/Current/foreign/file", b"of root")
        self.web.set_owner("/removed/Current", "nobody")
        self.web.rename("/removed/Current", f"{trash}/Current")
        wait_until("doctor reports it", lambda: "cannot empty the trash" in self.doctor())
        (checkpoint,) = set(self.web.list(trash)) - {"keep"}
        assert self.cluster.run("fs", "cat", f"{trash}/{checkpoint}/foreign/file") == "of root"
        self.cluster.run("fs", "rm", "-r", f"{trash}/{checkpoint}")
        wait_until("the finding has ended", lambda: "cannot empty the trash" not in self.doctor())

    def claim_quiet_stream_outlasts_the_idle_timeout(self) -> None:
        self.cluster.kill("hd2")
        self.cluster.spawn("hd2", "hdfs", f"--config={self.cluster.root}/node-hd2.toml", "--set=hdfs.idle_timeout=2s")
        self.cluster.start()
        self.create("/quiet", "task")
        with ExitStack() as stack:
            stream = Stream(self, stack, "/quiet", "hd2")
            assert stream.flush(b"A" * 512)
            with self.connect("hd2") as idle:
                idle.sendall(greeting(bytes(16), "root"))
                assert not idle.recv(1), "an idle connection is closed"
            assert stream.flush(b"B")

    def claim_fsck_reports_lost_blocks(self) -> None:
        def fsck(options: str) -> str:
            with build_opener(ProxyHandler({})).open(f"http://{self.cluster.address}/fsck?path=/job.jar&{options}") as reply:
                return str(reply.read().decode())

        assert fsck("ugi=root").endswith("is HEALTHY\n") and fsck("ugi=nobody").startswith("Access denied for user")
        os.environ |= {"ASHLAR_NAMENODE__SUSPECT_AFTER": "5s", "ASHLAR_NAMENODE__DEAD_AFTER": "10s"}
        self.cluster.kill("nn1", "dn1", "dn2")
        self.cluster.spawn("nn1", "namenode", f"--config={self.cluster.root}/node-nn1.toml")
        wait_until("the datanodes count as dead", lambda: fsck("ugi=root").endswith("is CORRUPT\n"))
        assert "\t/job.jar\n" in fsck("ugi=root&listcorruptfileblocks=1")
