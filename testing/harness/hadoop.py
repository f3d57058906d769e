"""Runs Hadoop's programs, a real HDFS, and a cluster with HDFS gateways."""

import os
import re
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from xml.sax.saxutils import escape

from harness.cluster import Cluster
from harness.commands import TOOLS
from harness.ports import reserve_ports
from harness.wait import wait_until

JARS = f"{TOOLS}/hadoop/jars/*"
NAMESERVICE = "hdfs://ashlar"
SUPERUSER = 'superusers = ["hdfs"]'
LOGGING = """log4j.rootLogger=ERROR,console
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.console.target=System.err
log4j.appender.console.layout=org.apache.log4j.SimpleLayout
"""
# Takes a workload of Workloads.java, its count, a directory and the number of threads. Returns the seconds that it took.
RunWorkload = Callable[[str, int, str, int], float]


def jdk_program(name: str) -> str:
    """Prefers Java 17, as scripts/cluster.sh does for the tests. Benchmarks start without that script."""
    return str(next(Path("/usr/lib/jvm").glob(f"java-17-openjdk-*/bin/{name}"), name))


class Hadoop:
    """A configuration directory, and the Java programs that use it."""

    def __init__(self, directory: Path, properties: dict[str, str], jars: str = JARS) -> None:
        self.directory = directory
        self.jars = jars
        directory.mkdir()
        rows = "".join(f"<property><name>{name}</name><value>{escape(value)}</value></property>\n" for name, value in properties.items())
        # Each program loads its own defaults after core-site.xml.
        for program in ("core", "hdfs", "hbase", "hive", "tez"):
            (directory / f"{program}-site.xml").write_text(f"<configuration>\n{rows}</configuration>\n")
        (directory / "log4j.properties").write_text(LOGGING)

    def compile(self, *sources: Path) -> None:
        """Compiles Java files of one directory, and the classes of that directory that they use."""
        options = ["-nowarn", "-proc:none", "-encoding", "UTF-8", "-cp", self.jars]
        subprocess.run([jdk_program("javac"), *options, "-sourcepath", sources[0].parent, "-d", self.directory, *sources], check=True)

    def command(self, *arguments: str) -> list[str]:
        options = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in ("java.lang", "java.nio", "sun.nio.ch")]
        options += ["-XX:+UseSerialGC", "-Dfile.encoding=UTF-8", "-Duser.timezone=UTC"]
        options += [f"-Djava.io.tmpdir={self.directory}", f"-Dtest.build.data={self.directory}/data"]
        return [jdk_program("java"), *options, "-cp", f"{self.directory}:{self.jars}", *arguments]

    def run(self, *arguments: str) -> None:
        subprocess.run(self.command("-XX:TieredStopAtLevel=1", *arguments), check=True, cwd=self.directory)

    def start(self, stack: ExitStack, *arguments: str) -> subprocess.Popen[bytes]:
        """Starts a server, which is killed when the stack ends."""
        process = stack.enter_context(subprocess.Popen(self.command(*arguments), cwd=self.directory, stdout=sys.stderr))
        stack.callback(process.kill)
        return process

    def junit(self, source: Path, *options: str) -> None:
        self.compile(source)
        self.run(*options, "org.junit.runner.JUnitCore", source.stem)

    @contextmanager
    def workloads(self, *launcher: str) -> Iterator[RunWorkload]:
        """Runs one client for all workloads. `launcher` precedes its command."""
        self.compile(Path(__file__).parent / "java/Workloads.java")
        with subprocess.Popen([*launcher, *self.command("Workloads")], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as client:

            def run(workload: str, count: int, directory: str, threads: int) -> float:
                client.stdin.write(f"{workload} {count} {directory} {threads}\n")
                if not (seconds := client.stdout.readline()):
                    raise RuntimeError(f"{workload} failed in {directory}")
                return float(seconds)

            try:
                yield run
            finally:
                client.kill()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def real_hdfs(
    directory: Path, datanodes: int = 1, journalnodes: int = 0, sync_on_close: bool = False, settings: dict[str, str] | None = None,
) -> Iterator[tuple[dict[str, str], dict[int, str]]]:
    """Runs a NameNode, DataNodes and JournalNodes with further `settings`, and yields the properties of a client and the role of each process id."""
    address, web = f"127.0.0.1:{reserve_ports()}", f"127.0.0.1:{reserve_ports()}"
    client = {"fs.defaultFS": f"hdfs://{address}", "dfs.replication": str(datanodes), "test.webhdfs": f"webhdfs://{web}"}
    ports = {f"dfs.datanode.{name}": "127.0.0.1:0" for name in ("address", "http.address", "ipc.address")}
    servers = {"hadoop.tmp.dir": f"{directory}/state", "dfs.namenode.http-address": web, "dfs.namenode.fs-limits.min-block-size": "0"}
    servers["dfs.datanode.synconclose"] = str(sync_on_close).lower()
    journal_ports = [reserve_ports() for _ in range(journalnodes)]
    if journal_ports:
        # Without a local copy, the log is synced as many times as that of three namenodes.
        servers["dfs.namenode.edits.dir"] = "qjournal://" + ";".join(f"127.0.0.1:{port}" for port in journal_ports) + "/edits"
        servers |= {"dfs.journalnode.http-address": "127.0.0.1:0", "dfs.journalnode.enable.sync": "false"}
    hadoop = Hadoop(directory, client | ports | servers | (settings or {}))
    for server in ("hdfs", "datanode", "journal", "static"):
        (directory / "webapps" / server).mkdir(parents=True)
    package = "org.apache.hadoop.hdfs.server"
    with ExitStack() as stack:
        roles = {}
        for port in journal_ports:
            options = [f"-Ddfs.journalnode.rpc-address=127.0.0.1:{port}", f"-Ddfs.journalnode.edits.dir={directory}/jn{port}"]
            roles[hadoop.start(stack, "org.apache.hadoop.hdfs.qjournal.server.JournalNode", *options).pid] = "journalnode"
        wait_until("the JournalNodes listen", lambda: all(map(is_listening, journal_ports)), timeout=180)
        subprocess.run(hadoop.command(f"{package}.namenode.NameNode", "-format"), check=True, stdout=subprocess.DEVNULL)
        roles[hadoop.start(stack, f"{package}.namenode.NameNode").pid] = "namenode"
        for number in range(datanodes):
            roles[hadoop.start(stack, f"{package}.datanode.DataNode", f"-Ddfs.datanode.data.dir={directory}/dn{number}").pid] = "datanode"
        report = hadoop.command("-XX:TieredStopAtLevel=1", "org.apache.hadoop.hdfs.tools.DFSAdmin", "-report")
        wait_until("HDFS has its DataNodes", lambda: f"Live datanodes ({datanodes})".encode() in subprocess.run(report, check=False, capture_output=True).stdout, timeout=180)
        yield client, roles


class HdfsCluster(Cluster):
    """A cluster with gateways that are peers of each other.

    With `in_namenodes`, each namenode runs a further one. Without `redirects` these are not peers, so followers forward their calls."""

    def __init__(
        self, ashlar: str, root: Path, nodes: int, gateways: int, settings: str = "", keys: bool = False, datanodes: int = 0,
        in_namenodes: bool = False, redirects: bool = True, **options: Any,
    ) -> None:
        super().__init__(ashlar, root, nodes, keys=keys, datanodes=datanodes, **options)
        self.nodes = nodes
        separate = {f"hd{number + 1}": reserve_ports() for number in range(gateways)}
        embedded = {f"nn{number + 1}": reserve_ports() for number in range(nodes) if in_namenodes}
        self.ports = separate | embedded
        # The gateways that clients are configured with.
        self.rpc_ports = embedded or separate
        self.address = f"127.0.0.1:{next(iter(self.rpc_ports.values()))}"
        peers = [f"127.0.0.1:{port}" for port in (self.ports if redirects else separate).values()]
        for name, port in self.ports.items():
            section = f'listen = "127.0.0.1:{port}"\npeers = {peers}\n{settings}'
            config = root / f"node-{name}.toml"
            if name in embedded:
                config.write_text(f"{config.read_text()}\n[hdfs]\nin_namenode = true\n{section}\n")
            else:
                config.write_text(re.sub(r'listen = ".*:9820"', section, (root / "node-hdfs.toml").read_text()))

    def rpc_address(self) -> str:
        """Returns the address at which the clients of a nameservice end up."""
        return f"127.0.0.1:{self.ports[self.leader()]}" if "nn2" in self.ports else self.address

    def start(self) -> None:
        """Starts the processes that do not run, and waits until each gateway has found the others."""
        self.start_servers()
        for name in self.ports.keys() - self.processes.keys():
            self.spawn(name, "hdfs", f"--config={self.root}/node-{name}.toml")
        wait_until("the gateways reach each other", lambda: all("ashlar_hdfs_unavailable_peers 0" in self.metrics(name) for name in self.ports), timeout=120)
        super().start()

    def metrics(self, name: str) -> str:
        self.check()
        command = ["curl", "--silent", "--noproxy", "*", f"http://127.0.0.1:{self.ports[name]}/-/metrics"]
        return subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True).stdout

    def properties(self) -> dict[str, str]:
        """Returns the configuration of a client, with several gateways as one nameservice."""
        properties = {"fs.defaultFS": f"hdfs://{self.address}", "dfs.replication": str(self.nodes), "test.webhdfs": f"webhdfs://{self.address}"}
        if len(self.rpc_ports) > 1:
            properties |= {f"dfs.namenode.rpc-address.ashlar.{name}": f"127.0.0.1:{port}" for name, port in self.rpc_ports.items()}
            properties |= {"fs.defaultFS": NAMESERVICE, "dfs.nameservices": "ashlar", "dfs.ha.namenodes.ashlar": ",".join(self.rpc_ports)}
            properties["dfs.client.failover.proxy.provider.ashlar"] = "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider"
        return properties

    def serve_controls(self, command: list[str], environment: dict[str, str] | None = None) -> None:
        """Runs a program that prints `CONTROL restart`, `CONTROL ashlar ARGUMENT...` or `CONTROL kill NAME|PORT|leader`, and waits for a line after each."""
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1, env=os.environ | (environment or {})) as process:
            for line in process.stdout:
                print(line, end="", flush=True)
                match line.split():
                    case ["CONTROL", "restart"]:
                        self.start()
                    case ["CONTROL", "ashlar", *arguments]:
                        self.run(*arguments)
                    case ["CONTROL", "kill", "leader"]:
                        self.kill(self.leader())
                    case ["CONTROL", "kill", target]:
                        self.kill(next((name for name, port in self.ports.items() if str(port) == target), target))
                    case _:
                        continue
                process.stdin.write("done\n")
        if process.returncode != 0:
            raise RuntimeError(f"{command[-1]} ended with status {process.returncode}")
