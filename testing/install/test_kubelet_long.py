"""The procedures of the manual on three namenodes and three datanodes under a real kubelet, while PostgreSQL uses a volume."""

import json
import re
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from harness.commands import run, succeeds
from kubernetes import get, kubectl
from node import Node
from workloads import Workload, ashlar, chart_values, create_from_manual, create_namespace, follow, install, is_ready, kill, pods_of, upgrade

VALUES = chart_values(nodes=3, gateways=1)
POSTGRES_IMAGE = "registry.example/postgres:1"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("node")) as made:
        started = time.monotonic()
        install(made, VALUES)
        made.register_driver()
        create_namespace()
        create_from_manual("Claims")
        Workload(made, "writer", ["shared"]).run("cp /usr/bin/bash /shared/file")
        print(f"from the installation to a written file: {time.monotonic() - started:.0f} s")
        made.until("all pods are ready", lambda: is_ready("--selector=app.kubernetes.io/component!=setup"))
        yield made


def assert_file_is_intact():
    ashlar("admin", "wait")
    kubectl("exec", "--namespace=apps", "writer", "--", "bash", "-ec", "cd /shared; cp file copy; cmp copy /usr/bin/bash")


class Postgres:
    """A server with its data in the volume, and a client that commits consecutive numbers."""

    def __init__(self, node):
        programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
        libraries = re.findall(r"=> (/\S+)", run("ldd", *(programs / name for name in ("postgres", "psql", "initdb", "pg_ctl"))))
        files = {f"usr/lib/{Path(library).parent.name}/{Path(library).name}": Path(library).resolve() for library in libraries}
        node.add_image(POSTGRES_IMAGE, files | {name: Path("/", name) for name in ("usr/lib/postgresql", "usr/share/postgresql", "usr/share/zoneinfo")})
        self.node = node
        self.pod = Workload(node, "postgres", ["shared"], POSTGRES_IMAGE, runAsUser=65534, fsGroup=2000)
        self.environment = f"export PATH={programs}:$PATH PGDATA=/shared/database PGHOST=/tmp PGDATABASE=postgres;"
        self.run("initdb --no-sync; sync $PGDATA")
        self.start()
        self.run("psql -c 'create table numbers (number int primary key, padding text)'")
        self.acknowledged = node.directory / "acknowledged"

    def run(self, script):
        return self.pod.run(self.environment + script)

    def start(self):
        self.run("pg_ctl start --wait --timeout=500 --log=/tmp/log --options='-k /tmp'")

    def commit_continuously(self):
        # psql prints a number only after its transaction is committed.
        statements = "seq 100000000 | sed \"s/.*/insert into numbers values (&, repeat('x', 500)) returning number; select pg_sleep(0.02) \\\\\\\\gset/\""
        with self.acknowledged.open("w") as output:
            command = self.pod.command(f"{self.environment} {statements} | psql -qAt -v ON_ERROR_STOP=1")
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output)

    def committed(self):
        return len(self.acknowledged.read_text().split())

    def wait_for_progress(self):
        before = self.committed()
        self.node.until("PostgreSQL commits", lambda: self.committed() > before + 100)


def test_postgres_keeps_its_transactions_through_an_upgrade_and_killed_processes(node):
    database = Postgres(node)
    client = database.commit_continuously()
    database.wait_for_progress()
    upgrade("--set=image.tag=next")
    assert all(pod["spec"]["containers"][0]["image"].endswith(":next") for role in ("namenode", "datanode") for pod in pods_of(role))
    database.wait_for_progress()
    kill("ashlar datanode .*ashlar-datanode-1")
    database.wait_for_progress()
    assert client.poll() is None

    # The open files of the server fail. It recovers from the cluster alone, in the same pod.
    kill("ashlar mount /plugin/volumes")
    client.wait(300)
    kill("^postgres:|/bin/postgres")
    database.run("rm -f $PGDATA/postmaster.pid /tmp/.s.PGSQL.*")
    database.start()
    count = database.committed()
    assert int(database.run(f"psql -At -c 'select count(*) from numbers where number <= {count}'")) == count
    print(f"PostgreSQL has all {count} acknowledged transactions")
    database.run("pg_ctl stop --timeout=500; pg_checksums --enable")
    database.pod.delete()


# Before the replacement of the key, whose `rollout restart` makes the pods differ from the chart's template.
def test_disks_grow_while_the_pods_run(node):
    before = [pod["metadata"]["uid"] for pod in pods_of("datanode")]
    follow(node, "Grow the disks")
    kubectl("rollout", "status", "statefulset/ashlar-datanode")
    assert [pod["metadata"]["uid"] for pod in pods_of("datanode")] == before


def test_cluster_key_is_replaced(node):
    def public_keys():
        return set(re.findall(r"has (\w+)", ashlar("admin", "cluster-key", "status")))

    old = public_keys()
    follow(node, "Replace the cluster key")
    assert len(public_keys() - old) == 1 and "old key" not in ashlar("admin", "cluster-key", "status").partition("\n")[0]
    assert "cluster.key" not in get("secret/ashlar-cluster")["data"]
    assert_file_is_intact()


def test_backup_is_restored_after_the_loss_of_all_namenodes(node):
    follow(node, "Back up and restore the metadata", 0)
    run("pkill", "--signal=STOP", "--full", "^ashlar namenode")
    for number in range(3):
        disk = Path("/var/lib/disks", get(f"pvc/data-ashlar-namenode-{number}")["spec"]["volumeName"])
        for directory in disk.iterdir():
            shutil.rmtree(directory)
    kill("^ashlar namenode")
    node.until("the pods ask", lambda: all(succeeds("sh", "-c", f"kubectl logs ashlar-namenode-{number} | grep 'volume is empty'") for number in range(3)))
    follow(node, "Back up and restore the metadata", 1)
    node.until("the namenodes run", lambda: is_ready("--selector=app.kubernetes.io/component=namenode"))
    node.until("the datanodes are back", lambda: ashlar("admin", "report").count(" alive") >= 3)
    follow(node, "Back up and restore the metadata", 2)
    assert_file_is_intact()


def test_datanode_is_added_and_removed(node):
    def services():
        datanodes = json.loads(ashlar("admin", "report", "--json"))["datanodes"]
        return [datanode["service"] for datanode in datanodes if datanode["state"] == "alive"]

    for _ in range(2):
        follow(node, "Add and remove datanodes", 0)
        node.until("the datanode is in service", lambda: services() == ["in-service"] * 4)
        follow(node, "Add and remove datanodes", 1, 2)
    assert_file_is_intact()


def test_new_installation_continues_the_cluster_or_starts_afresh(node):
    kubectl("delete", "--namespace=apps", "pod/writer")
    started = time.monotonic()
    run("helm", "uninstall", "ashlar")
    node.until("all pods are gone", lambda: not kubectl("get", "pods", "--output=name"))
    print(f"uninstallation: {time.monotonic() - started:.0f} s")
    install(node, VALUES)
    Workload(node, "writer", ["shared"])
    node.until("the namenodes run", lambda: is_ready("--selector=app.kubernetes.io/component=namenode"))
    assert_file_is_intact()

    kubectl("delete", "--namespace=apps", "pod/writer")
    follow(node, "Start afresh")
    install(node, VALUES | {"csi": {"enabled": False}})
    node.until("the namenodes run", lambda: is_ready("--selector=app.kubernetes.io/component=namenode"))
    ashlar("admin", "wait")
    assert "kubernetes" not in ashlar("fs", "ls", "/")
