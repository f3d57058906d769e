"""The smallest installation of the chart under a real kubelet, with the real provisioner and snapshotter."""

import time

import pytest
from harness.commands import run
from kubernetes import kubectl
from node import PLUGIN, Node
from workloads import APPS, Workload, ashlar, chart_values, create_claim, create_from_manual, create_namespace, fuse_mounts, install, kill, pods_of, upgrade


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("node")) as made:
        yield made


@pytest.fixture(scope="module")
def writer(node):
    values = chart_values(nodes=1, gateways=0)
    values["namenode"]["settings"] = {"trash_expiry": "7d"}
    started = time.monotonic()
    install(node, values)
    node.register_driver()
    create_namespace()
    create_from_manual("Claims")
    pod = Workload(node, "writer", ["shared"], fsGroup=2000)
    pod.run("cd /shared; mkdir -m 2770 group; chgrp 2000 group; seq 100000 >group/file")
    print(f"from the installation to a written file: {time.monotonic() - started:.0f} s")
    return pod


def test_pods_without_root_have_the_rights_of_their_groups(node, writer):
    member = Workload(node, "member", ["shared/group"], runAsUser=1_000_680_000, supplementalGroups=[2000])
    assert member.run("cd /shared; echo text >new; stat -c %u:%g new; tail -1 file") == "1000680000:2000\n100000\n"
    stranger = Workload(node, "stranger", ["shared"], runAsUser=1001)
    assert "Permission denied" in stranger.error_of("cat /shared/group/file")
    assert writer.run("cat /shared/group/new") == "text\n"
    kubectl("delete", APPS, "pods", "member", "stranger")


def test_snapshot_is_restored_into_a_class_with_mount_options(node, writer):
    create_from_manual("Snapshots")
    kubectl("wait", APPS, "--for=jsonpath={.status.readyToUse}=true", "volumesnapshot/nightly", "--timeout=300s")
    writer.run("echo later >/shared/later")
    create_from_manual("Classes")
    create_claim("restored", "ashlar-scratch", dataSource={"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "nightly"})
    reader = Workload(node, "reader", ["restored"], fsGroup=2000)
    assert reader.run("cd /restored; ls; tail -1 group/file") == "group\n100000\n"
    assert "ashlar-mount-" in run("pgrep", "--list-full", "--full", "ashlar mount .*durability=fsync")
    reader.delete()
    kubectl("delete", APPS, "pvc/restored", "volumesnapshot/nightly")
    node.until("the volume is deleted", lambda: len(ashlar("fs", "ls", "/kubernetes/volumes").split()) == 1)
    node.until("its mount has ended", lambda: not any("ashlar-mount-" in point for point in fuse_mounts()))


@pytest.mark.usefixtures("writer")
def test_existing_bucket_is_a_read_only_volume(node):
    ashlar("object", "mb", "datasets")
    ashlar("object", "put", "/etc/passwd", "datasets/users")
    ashlar("fs", "chmod", "-R", "a+rwX", "/s3/datasets")
    create_from_manual("Existing directories and buckets")
    reader = Workload(node, "analyst", ["datasets"])
    reader.run("cmp /datasets/users /etc/passwd")
    assert "Read-only" in reader.error_of("touch /datasets/new")
    reader.delete()


def test_running_pod_keeps_its_volume_when_the_mount_is_killed_or_replaced(node, writer):
    writer.run("exec 3>/shared/lock; flock 3; sleep infinity </dev/null >/dev/null 2>&1 &")
    assert "held" in writer.error_of("flock --nonblock /shared/lock true || echo held >&2")
    kill("^ashlar csi-mounts|ashlar mount /plugin/volumes")
    writer.run("echo killed >/shared/log; flock --nonblock /shared/lock true")
    (old,) = pods_of("csi-mount")
    kubectl("delete", "pod", old["metadata"]["name"])
    writer.run("echo replaced >>/shared/log")
    assert writer.run("cat /shared/log; tail -1 /shared/group/file") == "killed\nreplaced\n100000\n"


@pytest.mark.usefixtures("writer")
def test_wrong_setting_fails_the_upgrade_before_any_pod_changes():
    with pytest.raises(RuntimeError, match=r"ashlar: .*trash_expiry"):
        upgrade("--set=namenode.settings.trash_expiry=soon")
    assert "trash_expiry=7d" in kubectl("get", "statefulset/ashlar-namenode", "--output=json")
    assert "trash_expiry" in kubectl("logs", "job/ashlar-check-settings", "--all-containers")
    jobs = ("get", "jobs", "--selector=app.kubernetes.io/instance=ashlar", "--output=name")
    assert len(kubectl(*jobs).split()) == 3
    upgrade("--set=namenode.settings.trash_expiry=7d", "--wait-for-jobs")
    assert "check-settings" not in kubectl(*jobs)


def test_uninstallation_ends_all_pods(node, writer):
    writer.delete()
    started = time.monotonic()
    run("helm", "uninstall", "ashlar")
    node.until("all pods are gone", lambda: not kubectl("get", "pods", "--output=name"))
    print(f"uninstallation: {time.monotonic() - started:.0f} s")
    assert set(fuse_mounts()) <= {str(PLUGIN / "volumes")}
