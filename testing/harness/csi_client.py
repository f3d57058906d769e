"""A client of the CSI driver. csi-sanity checks that the driver's messages match the specification."""

import functools
import importlib
import shutil
import sys
import tempfile
import weakref
from pathlib import Path
from typing import Any

import grpc

from harness.commands import CHECKOUT, run

MANY_WRITERS = {"mount": {}, "access_mode": {"number": 5}}


@functools.cache
def messages() -> Any:
    with tempfile.TemporaryDirectory() as directory:
        run("protoc", f"--proto_path={CHECKOUT}/gateways/csi/proto", f"--python_out={directory}", "csi.proto")
        sys.path.append(directory)
        return importlib.import_module("csi_pb2")


class CsiClient:
    def __init__(self, socket: Path) -> None:
        # The path may exceed the length limit of a socket address.
        link = Path(tempfile.mkdtemp(dir="/run")) / "socket"
        weakref.finalize(self, shutil.rmtree, link.parent)
        link.symlink_to(socket)
        self.channel = grpc.insecure_channel(f"unix:{link}", options=[("grpc.default_authority", "localhost")])

    def call(self, name: str, /, **fields: Any) -> Any:
        method = next(method for service in messages().DESCRIPTOR.services_by_name.values() for method in service.methods if method.name == name)
        request, reply = (getattr(messages(), kind.name) for kind in (method.input_type, method.output_type))
        send = self.channel.unary_unary(f"/{method.containing_service.full_name}/{name}", request.SerializeToString, reply.FromString)
        return send(request(**fields), timeout=120, wait_for_ready=True)

    def create(self, name: str, size: int = 64 << 20, parameters: dict[str, str] | None = None, **source: str) -> str:
        origin = {kind: {"id": value} for kind, value in source.items()} or None
        fields = {"capacity": {"required_bytes": size}, "capabilities": [MANY_WRITERS], "parameters": parameters, "source": origin}
        return self.call("CreateVolume", name=name, **fields).volume.id

    def snapshot(self, volume: str, name: str) -> str:
        return self.call("CreateSnapshot", volume_id=volume, name=name).snapshot.id

    def publish(self, volume: str, target: str | Path, read_only: bool = False, options: str = "", **attributes: str) -> Path:
        capability = MANY_WRITERS | {"mount": {"mount_flags": options.split()}}
        self.call("NodePublishVolume", volume_id=volume, target_path=str(target), capability=capability, read_only=read_only, attributes=attributes)
        return Path(target)

    def unpublish(self, volume: str, target: str | Path) -> None:
        self.call("NodeUnpublishVolume", volume_id=volume, path=str(target))
