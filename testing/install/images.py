"""Writes images as Docker archives, and loads them into containerd."""

import hashlib
import json
import platform
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from harness.commands import run

ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]


class ImageSet:
    """Images that share their layers."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.manifest: list[dict[str, Any]] = []
        directory.mkdir()

    def layer(self, files: Mapping[str, Path]) -> str:
        """Adds a layer with files or trees at these paths, and returns its digest."""
        path = self.directory / "layer"
        with tarfile.open(path, "w") as archive:
            for name, source in files.items():
                archive.add(source, name)
        with path.open("rb") as file:
            digest = hashlib.file_digest(file, "sha256").hexdigest()
        path.rename(self.directory / digest)
        return digest

    def image(self, names: Sequence[str], layers: Sequence[str], configuration: Mapping[str, Any]) -> None:
        root = {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in layers]}
        name = f"{len(self.manifest)}.json"
        (self.directory / name).write_text(json.dumps({"architecture": ARCHITECTURE, "os": "linux", "config": configuration, "rootfs": root}))
        self.manifest.append({"Config": name, "RepoTags": names, "Layers": layers})

    def load(self) -> None:
        (self.directory / "manifest.json").write_text(json.dumps(self.manifest))
        run("bash", "-o", "pipefail", "-c", "tar -c * | ctr -n k8s.io images import - && rm ./*", cwd=self.directory)
