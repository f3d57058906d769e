"""The CSI driver, with csi-sanity and with data in its volumes."""

import errno
import os
import re
import subprocess

import grpc
import pytest
from cluster import Cluster
from commands import ASHLAR, run
from csi_client import CsiClient
from stores import wait_until

MIB = 1 << 20


def start_mount(cluster):
    subprocess.run(["umount", "--quiet", "--lazy", cluster.point], check=False)
    cluster.spawn("mount", "mount", "-f", f"--config={cluster.root}/client.toml", "--subdir=/k/volumes", "-o", "allow_other", str(cluster.point))
    wait_until("the volumes are mounted", cluster.point.is_mount)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(ASHLAR, tmp_path_factory.mktemp("csi") / "c", 1, datanodes=3) as started:
        started.start()
        services = ["--controller=/k", "--node-id=node", f"--volumes={started.point}"]
        started.spawn("csi", "csi", "--endpoint=/run/csi.sock", *services, f"--config={started.root}/client.toml")
        CsiClient("/run/csi.sock").call("Probe")
        start_mount(started)
        yield started


@pytest.fixture
def csi(cluster):
    return CsiClient("/run/csi.sock")


def code_of(call):
    with pytest.raises(grpc.RpcError) as failure:
        call()
    return failure.value.code().name


def test_sanity_suite_passes_and_leaves_nothing(cluster, tmp_path):
    paths = [f"--csi.mountdir={tmp_path}/mount", f"--csi.stagingdir={tmp_path}/staging"]
    output = run("csi-sanity", "--csi.endpoint=/run/csi.sock", *paths, "--ginkgo.no-color", "--ginkgo.seed=1")
    summary = re.findall(r"(\d+) Passed.*", output)
    print(output.splitlines()[-2:])
    assert int(summary[0]) >= 40
    assert cluster.run("fs", "ls", "/k/volumes") == ""


def test_capacity_is_enforced_reported_and_expanded(csi, tmp_path):
    volume = csi.create("small", 8 * MIB)
    directory = csi.publish(volume, tmp_path / "a")

    def write(name, size):
        with (directory / name).open("wb") as file:
            file.write(bytes(size))
            file.flush()
            os.fsync(file.fileno())

    def usage():
        found = csi.call("NodeGetVolumeStats", volume_id=volume, path=str(directory)).usage[0]
        return found.used, found.total

    write("first", 6 * MIB)
    wait_until("the usage is reported", lambda: usage() == (6 * MIB, 8 * MIB))
    with pytest.raises(OSError) as failure:
        write("second", 6 * MIB)
    assert failure.value.errno == errno.EDQUOT
    for size in (16 * MIB, 16 * MIB, MIB):
        assert csi.call("ControllerExpandVolume", volume_id=volume, capacity={"required_bytes": size}).capacity_bytes == 16 * MIB
    wait_until("the capacity is reported", lambda: usage()[1] == 16 * MIB)
    write("second", 6 * MIB)


def tree(directory):
    return run("sh", "-c", "find . -printf '%p %y %m %U %n %l %T@\\n' | sort; cat sub/file", cwd=directory)


def test_clones_have_the_content_and_snapshots_outlive_their_volume(cluster, csi, tmp_path):
    volume = csi.create("original")
    directory = csi.publish(volume, tmp_path / "original")
    run("sh", "-ec", "mkdir sub; seq 100000 >sub/file; ln sub/file hard; ln -s sub soft; chown 7 hard; chmod 750 sub", cwd=directory)
    before, snapshot = tree(directory), csi.snapshot(volume, "any name/ä")
    (directory / "sub/file").write_text("changed")
    assert tree(csi.publish(csi.create("clone", volume=volume), tmp_path / "clone")) == tree(directory)
    csi.unpublish(volume, directory)
    csi.call("DeleteVolume", id=volume)
    assert code_of(lambda: csi.publish(volume, directory)) == "NOT_FOUND"
    assert csi.snapshot(volume, "any name/ä") == snapshot
    restored = csi.publish(csi.create("restored", snapshot=snapshot), tmp_path / "restored")
    csi.call("DeleteSnapshot", id=snapshot)
    assert tree(restored) == before
    assert "original" not in cluster.run("fs", "ls", "/k/volumes")


def test_interrupted_clone_starts_again(cluster, csi, tmp_path):
    source = csi.create("source")
    (csi.publish(source, tmp_path / "source") / "file").write_text("data")
    cluster.run("fs", "mkdir", "-p", "/k/volumes/copy/data/partial")
    cluster.run("fs", "snapshot", "allow", "/k/volumes/copy")
    for name in ("source", "copy"):
        cluster.run("fs", "snapshot", "create", f"/k/volumes/{name}", "clone.tmp")
    assert os.listdir(csi.publish(csi.create("copy", volume=source), tmp_path / "copy")) == ["file"]


def test_wrong_requests_have_the_codes_of_the_specification(csi, tmp_path):
    volume, other = csi.create("one"), csi.create("other")
    target = csi.publish(volume, tmp_path / "a")
    assert csi.publish(volume, target) == target
    assert code_of(lambda: csi.publish(volume, target, read_only=True)) == "ALREADY_EXISTS"
    assert code_of(lambda: csi.publish(other, target)) == "ALREADY_EXISTS"
    assert code_of(lambda: csi.publish("../volumes/one", tmp_path / "b")) == "NOT_FOUND"
    assert code_of(lambda: csi.create("one", volume=other)) == "ALREADY_EXISTS"
    assert code_of(lambda: csi.create("huge", 1 << 62)) == "OUT_OF_RANGE"
    assert code_of(lambda: csi.call("CreateVolume", name="block", capabilities=[{"access_mode": {"number": 1}}])) == "INVALID_ARGUMENT"


def test_volume_is_published_again_after_the_mount_was_killed(cluster, csi, tmp_path):
    volume = csi.create("kept")
    (csi.publish(volume, tmp_path / "a") / "file").write_text("data")
    csi.publish(volume, tmp_path / "b")
    process = cluster.processes.pop("mount")
    process.kill()
    process.wait()
    assert code_of(lambda: csi.publish(volume, tmp_path / "c")) == "UNAVAILABLE"
    csi.unpublish(volume, tmp_path / "b")
    start_mount(cluster)
    assert (csi.publish(volume, tmp_path / "a") / "file").read_text() == "data"
