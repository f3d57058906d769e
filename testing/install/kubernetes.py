"""A real API server, and a stand-in for the kubelet that runs the pods of its workloads in a sandbox."""

import base64
import json
import os
import re
import shutil
import subprocess
import threading
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from harness.commands import run, succeeds
from harness.wait import wait_until
from sandbox import HOST_ADDRESS, Container, ContainerSpec, Mount, Sandbox

NAMESPACE = "ashlar"
PORT = "6443"
# The time for which a name still has the address of the previous pod.
DNS_DELAY = 3
PROPAGATION = {"Bidirectional": "rshared", "HostToContainer": "rslave"}

Resource = dict[str, Any]


def start_daemon(stack: ExitStack, directory: Path, *command: str | Path) -> None:
    """Runs a program until the stack ends, with its log in the directory."""
    with (directory / f"{Path(command[0]).name}.log").open("w") as log:
        process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
    stack.callback(process.kill)


def start_api_server(stack: ExitStack, directory: Path, address: str = HOST_ADDRESS, port: str = PORT, *options: str) -> None:
    """Starts etcd and the API server, and points kubectl and helm at them."""
    key, certificate, tokens = directory / "api.key", directory / "api.crt", directory / "tokens"
    subject = ["-subj", "/CN=api", "-addext", f"subjectAltName=IP:{address}"]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, "-keyout", key, "-out", certificate)
    tokens.write_text("test,admin,1,system:masters\n")
    api = [
        *("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={address}", f"--advertise-address={address}"),
        *(f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={tokens}", "--authorization-mode=RBAC"),
        *(f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}", "--service-account-issuer=https://api"),
        *("--service-cluster-ip-range=10.96.0.0/24", "--allow-privileged", f"--secure-port={port}", *options),
    ]
    start_daemon(stack, directory, "etcd", f"--data-dir={directory}/etcd", "--unsafe-no-fsync")
    start_daemon(stack, directory, *api)
    os.environ |= {"KUBECONFIG": f"{directory}/kubeconfig", "KUBECACHEDIR": f"{directory}/cache", "NO_PROXY": "*", "no_proxy": "*"}
    kubectl("config", "set-cluster", "test", f"--server=https://{address}:{port}", f"--certificate-authority={certificate}")
    kubectl("config", "set-credentials", "admin", "--token=test")
    kubectl("config", "set-context", "test", "--cluster=test", "--user=admin", f"--namespace={NAMESPACE}")
    kubectl("config", "use-context", "test")
    wait_until("the API server is ready", lambda: succeeds("kubectl", "get", "--raw=/readyz"), timeout=240)


def kubectl(*arguments: str) -> str:
    return run("kubectl", *arguments)


def create(resource: Resource) -> None:
    run("kubectl", "create", "--filename=-", stdin=json.dumps(resource))


def get(name: str) -> Resource:
    return json.loads(kubectl("get", name, "--output=json"))


class Pod:
    """A pod of a workload, with a new address. `supervise` starts its containers and restarts those that fail."""

    def __init__(self, sandbox: Sandbox, workload: str, ordinal: int = 0, node: str = "node0") -> None:
        self.sandbox, self.node = sandbox, node
        resource = get(workload)
        self.name = f"{resource['metadata']['name']}-{ordinal}"
        self.spec = resource["spec"]["template"]["spec"]
        self.address = sandbox.add_host()
        self.directory = sandbox.directory / f"pod-{self.address}"
        self.volumes = {volume["name"]: self.make_volume(volume) for volume in self.spec["volumes"]}
        if "volumeClaimTemplates" in resource["spec"]:
            self.volumes["data"] = self.claim()
        self.has_token = self.spec.get("automountServiceAccountToken", True)
        if self.has_token:
            token = kubectl("create", "token", self.spec["serviceAccountName"]).strip()
            self.write_files("account", {"token": token, "namespace": NAMESPACE, "ca.crt": (sandbox.directory / "api.crt").read_text()}, 0o644)
        self.pending = list(self.spec.get("initContainers", []))
        # Images of other projects are not available.
        self.own = {container["name"]: container for container in self.spec["containers"] if "ashlar" in container["image"]}
        self.containers: dict[str, Container] = {}
        service = f"{resource['spec'].get('serviceName')}.{NAMESPACE}.svc.cluster.local"
        self.registration = threading.Timer(DNS_DELAY, self.register, [f"{self.name}.{service}", service])
        self.registration.start()
        sandbox.callback(self.registration.cancel)

    def register(self, name: str, service: str) -> None:
        for address in [address for address, names in self.sandbox.names.items() if name in names]:
            self.sandbox.publish(address, [])
        self.sandbox.publish(self.address, [name, service])

    def write_files(self, name: str, files: dict[str, str], mode: int) -> Path:
        (directory := self.directory / name).mkdir(parents=True)
        for file, content in files.items():
            (directory / file).write_text(content)
            os.chown(directory / file, 0, self.spec["securityContext"].get("fsGroup", 0))
            (directory / file).chmod(mode)
        return directory

    def make_volume(self, volume: Resource) -> Path:
        if "hostPath" in volume:
            (directory := self.sandbox.directory / "node" / volume["hostPath"]["path"].lstrip("/")).mkdir(parents=True, exist_ok=True)
            return directory
        if "configMap" in volume:
            return self.write_files(volume["name"], get(f"configmap/{volume['configMap']['name']}")["data"], 0o644)
        if "secret" in volume:
            data = get(f"secret/{volume['secret']['secretName']}")["data"]
            files = {name: base64.b64decode(content).decode() for name, content in data.items()}
            return self.write_files(volume["name"], files, volume["secret"]["defaultMode"])
        (directory := self.write_files(volume["name"], {}, 0)).chmod(0o777)
        return directory

    def claim(self) -> Path:
        """Returns the pod's persistent volume. It belongs to root, and all of it is made writable for fsGroup at every start."""
        (directory := self.sandbox.directory / f"claim-{self.name}").mkdir(exist_ok=True)
        run("chgrp", "-hR", str(self.spec["securityContext"]["fsGroup"]), directory)
        run("chmod", "-R", "g+rwX", directory)
        return directory

    def start(self, container: Resource) -> Container:
        fields = {"metadata.name": self.name, "spec.nodeName": self.node}
        environment = {"KUBERNETES_SERVICE_HOST": HOST_ADDRESS, "KUBERNETES_SERVICE_PORT": PORT}

        def expand(text: str) -> str:
            return re.sub(r"\$\((\w+)\)", lambda match: environment.get(match[1], match[0]), text)

        for variable in container.get("env", []):
            reference = variable.get("valueFrom")
            environment[variable["name"]] = fields[reference["fieldRef"]["fieldPath"]] if reference else expand(variable.get("value", ""))
        mounts = [
            Mount(self.volumes[mount["name"]], mount["mountPath"], [PROPAGATION.get(mount.get("mountPropagation"), "rprivate")])
            for mount in container["volumeMounts"]
        ]
        mounts += [Mount(self.directory / "account", "/var/run/secrets/kubernetes.io/serviceaccount")] if self.has_token else []
        command = [expand(word) for word in container.get("command", self.sandbox.configuration["Entrypoint"]) + container.get("args", [])]
        context = self.spec["securityContext"] | container["securityContext"]
        spec = ContainerSpec(command, environment, mounts, context["runAsUser"], context.get("privileged", False), self.spec.get("hostPID", False))
        return Container(self.sandbox, self.address, f"{self.name}.{container['name']}", spec)

    def supervise(self) -> bool:
        """Returns whether the pod is ready or, for a job, complete."""
        for container in self.pending[:1] or self.own.values():
            running = self.containers.get(container["name"])
            code = running.process.poll() if running else 1
            if code == 0 and self.pending:
                del self.containers[self.pending.pop(0)["name"]]
                return False
            if code:
                self.containers[container["name"]] = self.start(container)
        if self.spec["restartPolicy"] == "OnFailure":
            return all(container.process.poll() == 0 for container in self.containers.values())
        return not self.pending and all(self.is_ready(container) for container in self.own.values())

    def is_ready(self, container: Resource) -> bool:
        probe, ports = container.get("readinessProbe", {}), {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        if request := probe.get("httpGet"):
            url = f"{request['scheme']}://{self.address}:{ports[request['port']]}{request['path']}"
            return succeeds("curl", "--noproxy", "*", "--insecure", "--fail", url)
        if "tcpSocket" in probe:
            return succeeds("bash", "-c", f": </dev/tcp/{self.address}/{ports[probe['tcpSocket']['port']]}")
        return succeeds(*self.containers[container["name"]].exec_command("true"))

    def exec(self, *command: str, container: str = "") -> str:
        return run(*self.containers[container or next(iter(self.own))].exec_command(*command))

    def start_hooks(self) -> list[subprocess.Popen[bytes]]:
        hooks = {name: container["lifecycle"]["preStop"]["exec"]["command"] for name, container in self.own.items() if "lifecycle" in container}
        with (self.sandbox.directory / f"{self.name}.hooks.log").open("a") as log:
            return [subprocess.Popen(self.containers[name].exec_command(*command), stdout=log, stderr=log) for name, command in hooks.items()]

    def stop(self, signal: str = "TERM") -> list[int]:
        codes = [container.stop(signal) for container in self.containers.values()]
        self.sandbox.remove_host(self.address)
        return codes

    def lose_volume(self) -> None:
        shutil.rmtree(self.volumes["data"])
