"""The CSI driver, with csi-sanity and with data in its volumes."""

import errno
import json
import os
import re
import secrets
import subprocess

import grpc
import pytest
from harness.cluster import Cluster
from harness.commands import ASHLAR, run, run_as
from harness.csi_client import CsiClient
from harness.seeds import seed
from harness.wait import wait_until

MIB = 1 << 20


def start_mount(cluster, point=None, options="allow_other"):
    name, point = (point.name, point) if point else ("mount", cluster.point)
    subprocess.run(["umount", "--quiet", "--lazy", point], check=False)
    cluster.spawn(name, "mount", "-f", f"--config={cluster.root}/client.toml", "--subdir=/k/volumes", "-o", options, str(point))
    wait_until("the volumes are mounted", point.is_mount)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(ASHLAR, tmp_path_factory.mktemp("csi") / "c", 1, datanodes=3) as started:
        started.use_master_key()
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
    output = run("csi-sanity", "--csi.endpoint=/run/csi.sock", *paths, "--ginkgo.no-color", f"--ginkgo.seed={seed(1)}")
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


@pytest.mark.parametrize("durability", ["close", "fsync"])
def test_users_without_root_have_the_rights_of_the_mode_bits(cluster, csi, tmp_path, durability):
    (point := tmp_path / f"mount-{durability}").mkdir()
    start_mount(cluster, point, f"allow_other,durability={durability}")
    data = point / csi.create(f"shared-{durability}") / "data"
    run("sh", "-ec", "mkdir -m 2770 group; chgrp 2000 group; mkdir -m 700 private; mkdir -m 777 private/sub; echo a >of-root", cwd=data)
    work = "mkdir d; echo a >d/f; ln d/f d/g; mv d/f f; chmod 600 f; flock f cat f; truncate -s 9M f; sync f .; ls -lR d; stat -f .; rm -r d f"
    for user, groups, directory in [(1000, [], "."), (65534, [], "."), (1_000_680_000, [2000], "group"), (1000, [], "private/sub")]:
        done = run_as(user, groups, work, data / directory)
        assert done.returncode == 0, done.stderr
    for script in ("ls group", "ls private/sub", "echo b >>of-root", "chmod 700 .", "ls ../.."):
        assert re.search("denied|not permitted", run_as(1000, [], script, data).stderr), script
    run("umount", point)


@pytest.mark.parametrize(("options", "user"), [("path_checks=cluster", 1000), ("root_squash", 0)])
def test_cluster_checks_the_ancestors_on_request_and_for_squashed_users(cluster, csi, tmp_path, options, user):
    (point := tmp_path / f"mount-{user}").mkdir()
    volume = csi.create(f"checked-{user}")
    start_mount(cluster, point, f"allow_other,{options}")
    refused = subprocess.run(["sh", "-c", f"cd {point}/{volume}/data && setpriv --reuid={user} mkdir d"], capture_output=True, text=True, check=False)
    assert re.search("Permission denied|can't cd", refused.stderr), refused.stderr
    assert cluster.run("fs", "ls", f"/k/volumes/{volume}/data") == ""
    run("umount", point)


def quota_of(cluster, directory):
    return json.loads(cluster.run("fs", "stat", "--json", directory))[0]["quota"]["raw_bytes"]


def test_parameters_set_the_replication_and_the_class(cluster, csi):
    cluster.run("admin", "class", "set", "VOLUMES", "any")
    parameters = {"replication": "2", "storageClass": "VOLUMES"}
    assert csi.create("tuned", 8 * MIB, parameters) == csi.create("tuned", 8 * MIB, parameters)
    cluster.run("fs", "put", "/usr/bin/bash", "/k/volumes/tuned/data/file")
    file = json.loads(cluster.run("fs", "stat", "--json", "/k/volumes/tuned/data/file"))[0]
    assert (file["replication"], file["class"], quota_of(cluster, "/k/volumes/tuned")) == (2, "VOLUMES", 16 * MIB)
    assert code_of(lambda: csi.create("tuned", 8 * MIB)) == "ALREADY_EXISTS"
    for wrong in ({"storageClass": "MISSING"}, {"replication": "255"}, {"replicas": "2"}, {"key": "missing"}, {"key": "a/b"}):
        assert code_of(lambda wrong=wrong: csi.create("refused", MIB, wrong)) == "INVALID_ARGUMENT"
    assert "refused" not in cluster.run("fs", "ls", "/k/volumes")


def key_of(cluster, path):
    return json.loads(cluster.run("fs", "stat", "--json", path))[0].get("encryption_key")


def test_clones_get_the_key_of_their_class_or_of_their_source(cluster, csi, tmp_path):
    def is_on_disk(text):
        return bool(subprocess.run(["grep", "-rlsF", text, *cluster.root.glob("[nd]n[0-9]")], check=False, stdout=subprocess.PIPE).stdout)

    for key in ("first", "second"):
        cluster.run("admin", "encryption", "create", key)
    contents = {}
    for name, parameters in (("clear", {}), ("secret", {"key": "first"})):
        marker = secrets.token_hex(16)
        directory = csi.publish(csi.create(name, parameters=parameters), tmp_path / name)
        written = run_as(1000, [], f"mkdir sub; yes {marker} | head -n 9000 >sub/file; ln sub/file hard; echo {marker} >inline", directory)
        assert written.returncode == 0, written.stderr
        contents[name] = (marker, tree(directory))
    snapshot = csi.snapshot("secret", "of-secret")
    for name, original, parameters, source, key in [
        ("encrypted", "clear", {"key": "second"}, {"volume": "clear"}, "second"),
        ("rekeyed", "secret", {"key": "second"}, {"snapshot": snapshot}, "second"),
        ("inheriting", "secret", {}, {"volume": "secret"}, "first"),
    ]:
        directory = csi.publish(csi.create(name, parameters=parameters, **source), tmp_path / name)
        assert tree(directory) == contents[original][1]
        (directory / "new").write_text("data")
        assert [key_of(cluster, f"/k/volumes/{name}/data/{file}") for file in ("hard", "inline", "new")] == [key] * 3
    assert is_on_disk(contents["clear"][0]) and not is_on_disk(contents["secret"][0])

    assert code_of(lambda: csi.create("secret", parameters={"key": "second"})) == "ALREADY_EXISTS"
    cluster.run("admin", "encryption", "disable", "first")
    assert code_of(lambda: csi.create("locked", parameters={"key": "first"})) == "FAILED_PRECONDITION"
    assert code_of(lambda: csi.create("locked", parameters={"key": "second"}, snapshot=snapshot)) == "FAILED_PRECONDITION"
    assert "locked" not in cluster.run("fs", "ls", "/k/volumes")
    assert contents["secret"][0] in cluster.run("fs", "cat", "/k/volumes/rekeyed/data/hard")
    csi.call("DeleteVolume", id="inheriting")


def test_controller_completes_the_volumes_of_a_copy(cluster, csi):
    cluster.create_encryption_key("copied")
    csi.create("copied", 8 * MIB, {"replication": "2", "key": "copied"})
    cluster.run("fs", "mkdir", "-p", "/copy/volumes/copied/data", "/copy/volume-records")
    cluster.run("fs", "cp", "/k/volume-records/copied", "/copy/volume-records/")
    cluster.spawn("second", "csi", "--endpoint=/run/second.sock", "--controller=/copy", f"--config={cluster.root}/client.toml")
    second = CsiClient("/run/second.sock")
    snapshot = second.snapshot("copied", "later")
    assert quota_of(cluster, "/copy/volumes/copied") == 16 * MIB
    cluster.run("fs", "touch", "/copy/volumes/copied/data/new")
    assert key_of(cluster, "/copy/volumes/copied/data/new") == "copied"
    second.call("DeleteVolume", id="copied")
    second.call("DeleteSnapshot", id=snapshot)
    assert cluster.run("fs", "ls", "/copy/volumes") == ""


def test_damaged_record_is_reported_and_retried_alone(cluster, csi):
    for name in ("sound", "damaged"):
        csi.create(name, 8 * MIB, {"replication": "2"})
        cluster.run("fs", "mkdir", "-p", f"/retry/volumes/{name}/data", "/retry/volume-records")
    cluster.run("fs", "cp", "/k/volume-records/sound", "/retry/volume-records/")
    assert cluster.attempt("fs", "put", "-", "/retry/volume-records/damaged", stdin="{").returncode == 0
    cluster.spawn("retry", "csi", "--endpoint=/run/retry.sock", "--controller=/retry", f"--config={cluster.root}/client.toml")
    finding = cluster.wait_for_finding("broken-gateway", "CSI controller of /retry")
    assert "1 volume, such as damaged" in finding["what"]
    assert quota_of(cluster, "/retry/volumes/sound") == 16 * MIB

    # A controller that applied every record again would raise this quota.
    cluster.run("fs", "quota", f"--space={MIB}", "/retry/volumes/sound")
    lowered = quota_of(cluster, "/retry/volumes/sound")
    cluster.run("fs", "cp", "--force", "/k/volume-records/damaged", "/retry/volume-records/")
    cluster.wait_for_no_finding("broken-gateway")
    assert quota_of(cluster, "/retry/volumes/damaged") == 16 * MIB
    assert quota_of(cluster, "/retry/volumes/sound") == lowered < 16 * MIB
    cluster.stop("retry")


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
