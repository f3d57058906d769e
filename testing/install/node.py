"""A Kubernetes node with its control plane and a real kubelet. It must run inside node.sh."""

import json
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import grpc
from harness.commands import ASHLAR, TOOLS, run, succeeds
from harness.wait import wait_until
from images import ImageSet
from kubernetes import create, kubectl, start_api_server, start_daemon
from sandbox import build_image

NODE_ADDRESS = "10.99.0.1"
API_ADDRESS = "10.96.0.1"
DNS_ADDRESS = "10.96.0.10"
# The name in the manual. The node has no route to any registry.
IMAGE = "registry.example/ashlar"
PAUSE_IMAGE = "registry.example/pause:1"
# The resizer and the registrar are not published as Go modules, so their containers only wait.
SIDECAR_IMAGES = {"resizer": PAUSE_IMAGE, "registrar": PAUSE_IMAGE} | {name: f"registry.example/{name}:1" for name in ("provisioner", "snapshotter")}
SIDECARS = TOOLS / "csi-sidecars"
RUNTIME = TOOLS / "containerd"
PLUGIN = Path("/var/lib/kubelet/plugins/csi.ashlar")
DISKS = 24

KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "address": NODE_ADDRESS,
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [DNS_ADDRESS],
    "clusterDomain": "cluster.local",
    "resolvConf": "",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "volumePluginDir": "/var/lib/volume-plugins",
    # The rest keeps it from managing the machine.
    "cgroupDriver": "cgroupfs",
    "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [],
    "protectKernelDefaults": True,
    "oomScoreAdj": 0,
    "failSwapOn": False,
    "makeIPTablesUtilChains": False,
    "imageGCHighThresholdPercent": 100,
    "evictionHard": {"memory.available": "0%"},
}
CONTAINERD = f"""
version = 2
disabled_plugins = {json.dumps(["io.containerd.internal.v1.opt", *(f"io.containerd.snapshotter.v1.{name}" for name in ("aufs", "btrfs", "devmapper", "zfs"))])}
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE_IMAGE}"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni = {{ bin_dir = "{RUNTIME}/usr/lib/cni", conf_dir = "/run/networks" }}
"""
BRIDGE = {"type": "bridge", "isGateway": True, "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}


class Node(ExitStack):
    """The node, with the images of the chart and with local disks for its claims."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory
        self.version = run(ASHLAR, "--version").split()[1]
        os.environ["PATH"] = f"{Path(ASHLAR).parent}:{RUNTIME}/usr/bin:{os.environ['PATH']}"
        Path("/run/networks").mkdir()
        Path("/run/networks/pods.conflist").write_text(json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [BRIDGE]}))
        self.start("containerd", f"--config={self.write('containerd.toml', CONTAINERD)}")
        with ThreadPoolExecutor() as pool:
            loaded = pool.submit(self.load_images)
            start_api_server(self, directory, API_ADDRESS, "443", f"--advertise-address={NODE_ADDRESS}", "--kubelet-preferred-address-types=InternalIP")
            self.root_layer, self.configuration = loaded.result()
        self.start_components()
        self.add_disks()
        self.until("the node is ready", lambda: " Ready " in kubectl("get", "nodes"))

    def write(self, name: str, text: str) -> Path:
        (path := self.directory / name).write_text(text)
        return path

    def start(self, *command: str | Path) -> None:
        start_daemon(self, self.directory, *command)

    def load_images(self) -> tuple[Path, dict[str, object]]:
        root, configuration = build_image(self.directory)
        images = ImageSet(self.directory / "images")
        images.image([f"{IMAGE}:{self.version}", f"{IMAGE}:next"], [images.layer({".": root})], configuration)
        waiting = ["/busybox", "sh", "-c", "trap exit TERM; while :; do /busybox sleep 86400 & wait; done", "pause"]
        images.image([PAUSE_IMAGE], [images.layer({"busybox": RUNTIME / "bin/busybox"})], {"Entrypoint": waiting})
        for name in ("provisioner", "snapshotter"):
            images.image([SIDECAR_IMAGES[name]], [images.layer({name: SIDECARS / f"bin/csi-{name}"})], {"Entrypoint": [f"/{name}"]})
        wait_until("containerd is ready", lambda: succeeds("ctr", "version"), timeout=120)
        images.load()
        return root, configuration

    def add_image(self, name: str, files: dict[str, Path]) -> None:
        """Adds the image of Ashlar with further files."""
        images = ImageSet(self.directory / name.replace("/", "-"))
        images.image([name], [images.layer({".": self.root_layer}), images.layer(files)], self.configuration)
        images.load()

    def start_components(self) -> None:
        access = f"--kubeconfig={os.environ['KUBECONFIG']}"
        alone = [access, "--leader-elect=false", "--secure-port=0"]
        keys = [f"--service-account-private-key-file={self.directory}/api.key", f"--root-ca-file={self.directory}/api.crt"]
        self.start("kube-controller-manager", *alone, *keys, "--flex-volume-plugin-dir=/var/lib/volume-plugins", "--node-monitor-grace-period=10m")
        self.start("kube-scheduler", *alone)
        self.start("kubelet", access, f"--config={self.write('kubelet.json', json.dumps(KUBELET))}", f"--node-ip={NODE_ADDRESS}", "--housekeeping-interval=60s")
        zone = f"kubernetes cluster.local {{\nkubeconfig {os.environ['KUBECONFIG']} test\nttl 30\n}}"
        self.start(TOOLS / "coredns/bin/coredns", "-conf", self.write("Corefile", f".:53 {{\nbind {DNS_ADDRESS}\n{zone}\ncache 30\n}}\n"))
        kubectl("create", *(f"--filename={path}" for path in SIDECARS.glob("crd/snapshot.*.yaml")))
        kubectl("wait", "--for=condition=Established", "customresourcedefinitions", "--all", "--timeout=120s")
        self.start(SIDECARS / "bin/snapshot-controller", access)

    def add_disks(self) -> None:
        default = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        provisioning = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        items = [{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": default} | provisioning]
        anywhere = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}}
        for number in range(DISKS):
            (path := Path(f"/var/lib/disks/disk{number}")).mkdir(parents=True)
            spec = {"storageClassName": "local", "capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "local": {"path": str(path)}}
            items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name}, "spec": spec | {"nodeAffinity": anywhere}})
        create({"apiVersion": "v1", "kind": "List", "items": items})

    def register_driver(self) -> None:
        """Does the work of the registrar: it tells the kubelet the name, the socket and the version of the driver."""
        self.until("the driver listens", (PLUGIN / "csi.sock").exists)
        fields = [b"CSIPlugin", PLUGIN.name.encode(), bytes(PLUGIN / "csi.sock"), b"1.0.0"]
        info = b"".join(bytes([number << 3 | 2, len(text)]) + text for number, text in enumerate(fields, 1))
        methods = {"GetInfo": lambda *_: info, "NotifyRegistrationStatus": lambda *_: b""}
        handlers = {name: grpc.unary_unary_rpc_method_handler(method) for name, method in methods.items()}
        server = grpc.server(ThreadPoolExecutor(1), [grpc.method_handlers_generic_handler("pluginregistration.Registration", handlers)])
        server.add_insecure_port(f"unix:/var/lib/kubelet/plugins_registry/{PLUGIN.name}-reg.sock")
        server.start()
        self.callback(server.stop, None)

    def until(self, what: str, condition: Callable[[], object], timeout: float = 300) -> None:
        state = "kubectl get pods,pvc -A; kubectl events -A --types=Warning | tail -n 20; tail -n 4 kubelet.log /var/log/pods/*/*/*.log"
        wait_until(what, condition, timeout, describe=lambda: run("sh", "-c", f"({state}) 2>&1 | cut -c -300", cwd=self.directory))
