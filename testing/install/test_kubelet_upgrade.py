"""The chart and the image of the last release under a real kubelet, upgraded while a pod uses a volume."""

import json
import os
from pathlib import Path

import pytest
from harness.commands import CHECKOUT, run
from harness.releases import LAST_RELEASE
from kubernetes import kubectl
from node import IMAGE, Node
from workloads import Workload, ashlar, chart_values, create_from_manual, is_ready, pods_of, upgrade

# Prints the nanoseconds for a large file and for small ones.
TIMED_WORK = """
cd "$(mktemp -d -p "$1")"
a=$(date +%s%N); dd if=/dev/zero of=large bs=1M count=128 conv=fsync status=none; dd if=large of=/dev/null bs=1M iflag=direct status=none
b=$(date +%s%N); for name in $(seq 200); do echo $name >$name; done
c=$(date +%s%N); [ "$(cat 200)" = 200 ]; rm -r "$PWD"; echo $((b - a)) $((c - b))
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("node")) as made:
        yield made


@pytest.fixture(scope="module")
def user(node):
    """A pod without root, on a volume that the release has created and filled."""
    commit = os.environ.get("ASHLAR_TEST_RELEASE") or LAST_RELEASE
    run("objcopy", "--strip-unneeded", Path.home() / ".cache/ashlar/released" / commit / "ashlar", node.directory / "released")
    node.add_image(f"{IMAGE}:released", {"usr/local/bin/ashlar": node.directory / "released"})
    run("sh", "-c", f"git -C {CHECKOUT} archive {commit}:packaging/helm | tar -x", cwd=node.directory)
    values = node.write("values.json", json.dumps(chart_values(nodes=1, gateways=1) | {"image": {"repository": IMAGE, "tag": "released"}}))
    run("helm", "install", "ashlar", node.directory / "ashlar", "--create-namespace", f"--values={values}")
    node.register_driver()
    kubectl("create", "namespace", "apps")
    create_from_manual("Claims")
    root = Workload(node, "root", ["shared"], runAsNonRoot=False, runAsUser=0)
    root.run("cp /usr/bin/bash /shared/released")

    # The values name the old image, so the new chart first runs that.
    for options in ([], [f"--set=image.tag={node.version}"]):
        upgrade(*options)
        ashlar("admin", "wait")
        root.run("cd /shared; cp released copy; sync copy; cmp copy /usr/bin/bash")
    (mount,) = pods_of("csi-mount")
    assert mount["spec"]["containers"][0]["image"].endswith(":released")

    root.delete()
    ashlar("admin", "upgrade", "finalize")
    run("helm", "upgrade", "ashlar", CHECKOUT / "packaging/helm/ashlar", "--reuse-values", "--set=csi.mount.revision=1")
    kubectl("delete", "pod", mount["metadata"]["name"])
    node.until("the new mounts run", lambda: is_ready("--selector=app.kubernetes.io/component=csi-mount"))
    return Workload(node, "user", ["shared"])


def test_volume_of_the_release_works_without_root_after_the_upgrade(user):
    assert user.run("cd /shared; cmp released /usr/bin/bash; touch new; stat -c %u new") == "1000\n"


def test_same_work_succeeds_in_a_pod_and_on_an_ordinary_mount(user):
    """Prints the speed of the volume. The other mount runs where it has a key and the names of the cluster."""
    host = ["exec", pods_of("csi-mount")[0]["metadata"]["name"], "--"]
    kubectl(*host, "sh", "-ec", "mkdir /dev/shm/plain; ashlar mount /dev/shm/plain --config /keys/client.toml -o allow_other; mkdir -m 777 /dev/shm/plain/work")
    in_pod, on_host = [], []
    for _ in range(7):
        in_pod.append(user.run(f"set -- /shared; {TIMED_WORK}"))
        on_host.append(kubectl(*host, "setpriv", "--reuid=1000", "--regid=1000", "--clear-groups", "bash", "-ec", f"set -- /dev/shm/plain/work; {TIMED_WORK}"))
    for column, work in enumerate(["a large file", "small files"]):
        pod, plain = (min(int(line.split()[column]) for line in lines) / 1e6 for lines in (in_pod, on_host))
        print(f"{work}: {pod:.0f} ms in the pod, {plain:.0f} ms on the mount")
