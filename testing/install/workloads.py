"""The chart on a real node, and pods without root that use its volumes."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

from harness.commands import CHECKOUT, blocks, run, succeeds
from harness.wait import wait_until
from kubernetes import Resource, create, get, kubectl
from node import IMAGE, SIDECAR_IMAGES, Node

PAGE = "docs/operations/kubernetes.md"
CSI_PAGE = "docs/operations/csi.md"
# Its pods must meet the strictest Pod Security Standard.
APPS = "--namespace=apps"
SMALL = {"resources": {"requests": {"cpu": "10m", "memory": "64Mi"}}}


def chart_values(nodes: int, gateways: int) -> dict[str, Any]:
    """Returns the values that let this number of namenodes and of datanodes share the node."""
    csi = {"enabled": True, "snapshots": True, "images": SIDECAR_IMAGES}
    roles = {"namenode": SMALL | {"replicas": nodes}, "datanode": SMALL | {"replicas": nodes}, "s3": SMALL | {"replicas": gateways}}
    return roles | {"allowSharedNodes": True, "replication": nodes, "csi": csi}


def follow(node: Node, heading: str, *numbers: int, suffix: str = "") -> str:
    """Runs blocks of a section of the manual in one shell, in the directory of the node."""
    found = blocks(PAGE, heading)
    script = "".join(found[number] for number in numbers or range(len(found))).rstrip()
    if not (link := node.directory / "packaging").exists():
        link.symlink_to(CHECKOUT / "packaging")
    return run("bash", "-e", "-o", "pipefail", "-c", f"{script} {suffix}", cwd=node.directory)


def install(node: Node, values: dict[str, Any]) -> None:
    follow(node, "Install", 0, suffix=f"--values {node.write('values.json', json.dumps(values))}")


def upgrade(*options: str) -> None:
    run("helm", "upgrade", "ashlar", CHECKOUT / "packaging/helm/ashlar", "--reuse-values", "--wait", "--timeout=9m", *options)


def create_namespace() -> None:
    create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "apps", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})


def create_from_manual(heading: str) -> None:
    run("kubectl", "create", APPS, "--filename=-", stdin="---\n".join(blocks(CSI_PAGE, heading, "yaml")))


def create_claim(name: str, storage_class: str = "ashlar", **spec: Any) -> None:
    spec |= {"storageClassName": storage_class, "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "100Gi"}}}
    create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "apps"}, "spec": spec})


def ashlar(*arguments: str) -> str:
    return kubectl("exec", "ashlar-namenode-0", "--", "ashlar", *arguments)


def is_ready(*pod: str) -> bool:
    return succeeds("kubectl", "wait", "--for=condition=Ready", "--timeout=5s", "pod", *pod)


def pods_of(component: str) -> list[Resource]:
    return [pod for pod in get("pods")["items"] if pod["metadata"]["labels"]["app.kubernetes.io/component"] == component]


def kill(pattern: str) -> None:
    """Kills the processes of the node whose command line matches, and waits for their end."""
    killed = run("pgrep", "--full", pattern).split()
    # The end of one can end the others.
    succeeds("kill", "-KILL", *killed)
    wait_until(f"{pattern} has ended", lambda: not any(Path("/proc", pid).exists() for pid in killed))


def fuse_mounts() -> list[str]:
    return re.findall(r" (/var/lib/kubelet/\S+) .* - fuse\.ashlar ", Path("/proc/self/mountinfo").read_text())


class Workload:
    """A pod that has each claim at `/NAME`, and runs commands on request. A name may be followed by a `subPath`."""

    def __init__(self, node: Node, name: str, claims: list[str], image: str = "", **context: Any) -> None:
        self.name = name
        names = [claim.partition("/")[0] for claim in claims]
        container = {
            "name": "main",
            "image": image or f"{IMAGE}:{node.version}",
            "command": ["bash", "-c", "trap exit TERM; sleep infinity & wait"],
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
            "volumeMounts": [{"name": name, "mountPath": f"/{name}", "subPath": claim.partition("/")[2]} for name, claim in zip(names, claims)],
        }
        spec = {
            "securityContext": {"runAsNonRoot": True, "runAsUser": 1000, "runAsGroup": 1000, "seccompProfile": {"type": "RuntimeDefault"}} | context,
            "containers": [container],
            "volumes": [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names],
        }
        node.until("the namespace has its account", lambda: succeeds("kubectl", "get", APPS, "serviceaccount/default"))
        create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "apps"}, "spec": spec})
        node.until(f"the pod {name} runs", lambda: is_ready(APPS, name))

    def command(self, script: str) -> list[str]:
        return ["kubectl", "exec", APPS, "--stdin", self.name, "--", "bash", "-ec", script]

    def run(self, script: str) -> str:
        return run(*self.command(script))

    def error_of(self, script: str) -> str:
        return subprocess.run(self.command(script), check=False, capture_output=True, text=True, input="", timeout=600).stderr

    def delete(self) -> None:
        kubectl("delete", APPS, "pod", self.name)
