#!/usr/bin/env python3
"""Writes the licence of a package, those of the code that it contains, and its bill of materials in CycloneDX.

The crates are those that `cargo tree` links into the package. Build scripts and macros are not part of it."""

import argparse
import json
import re
import shutil
import subprocess
import sys
import tomllib
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

ROOT = Path(__file__).resolve().parents[1]
# The crate of each package, and its features.
PACKAGES = {"ashlar": ["cli"], "ashlar-client": ["cli", "--no-default-features"], "ashlar-fs": ["ashlar-python"]}
LICENSE_FILE = re.compile(r"(un)?licen[sc]e|copying|copyright|notice", re.IGNORECASE)
TREE_LINE = re.compile(r"(?P<depth>\d+)(?P<name>\S+) v(?P<version>\S+)")

Crate = dict[str, Any]
# A name and a version.
CrateId = tuple[str, str]


class NoticeError(Exception):
    """The licence of some code is not known."""


@dataclass(frozen=True)
class BundledLibrary:
    """A C or C++ library whose source is part of a crate. The paths are relative to that crate."""

    name: str
    repository: str
    license: str
    license_files: list[str]
    # The header that defines the version, and a pattern whose groups are its numbers.
    header: str
    version_pattern: str


# Every crate that compiles C is listed here, with `None` if its own licence and version cover that code.
BUNDLED_LIBRARIES = {
    "librocksdb-sys": BundledLibrary(
        "rocksdb",
        "facebook/rocksdb",
        "Apache-2.0 AND BSD-3-Clause",
        ["rocksdb/LICENSE.Apache", "rocksdb/LICENSE.leveldb"],
        "rocksdb/include/rocksdb/version.h",
        r"ROCKSDB_MAJOR (\d+).*?ROCKSDB_MINOR (\d+).*?ROCKSDB_PATCH (\d+)",
    ),
    "lz4-sys": BundledLibrary(
        "lz4", "lz4/lz4", "BSD-2-Clause", ["liblz4/lib/LICENSE"], "liblz4/lib/lz4.h", r"VERSION_MAJOR +(\d+).*?VERSION_MINOR +(\d+).*?VERSION_RELEASE +(\d+)"
    ),
    "libmimalloc-sys": BundledLibrary(
        "mimalloc", "microsoft/mimalloc", "MIT", ["mimalloc/LICENSE"], "mimalloc/include/mimalloc.h", r"MI_MALLOC_VERSION +(\d+)(\d\d)(\d\d)\b"
    ),
    "ring": None,
}


@dataclass
class Component:
    name: str
    version: str
    purl: str
    license: str
    license_texts: list[str]
    sha256: str | None = None
    # The package URLs of the components that it uses.
    dependencies: set[str] = field(default_factory=set)


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def read_text(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").strip()


def standard_text(license: str, owner: str) -> str:
    """Returns the text of one of the alternatives of an expression, from the copies that come with the Rust compiler."""
    directory = Path(output("rustc", "--print", "sysroot"), "share/doc/rust/licenses")
    for name in sorted(license.split(" OR ")):
        if (path := directory / f"{name}.txt").exists():
            return read_text(path).replace("<year> <copyright holders>", owner)
    raise NoticeError(f"there is no text of the licence {license} of {owner}")


def linked_crates(package: str, target: str) -> dict[CrateId, set[CrateId]]:
    """Returns each crate of a package with those that it uses, beginning with the package's own."""
    options = ["--locked", "--edges=normal,no-proc-macro", f"--target={target}", "--prefix=depth", "--format={p}"]
    graph: dict[CrateId, set[CrateId]] = {}
    path: list[CrateId] = []
    for line in TREE_LINE.finditer(output("cargo", "tree", *options, "--package", *PACKAGES[package])):
        crate = line["name"], line["version"]
        del path[int(line["depth"]) :]
        graph.setdefault(crate, set())
        if path:
            graph[path[-1]].add(crate)
        path.append(crate)
    return graph


def crate_component(crate: Crate, sha256: str | None) -> Component:
    name, version = crate["name"], crate["version"]
    if not crate["license"]:
        raise NoticeError(f"the crate {name} declares no licence")
    # Old crates separate alternatives with a slash.
    license = re.sub(r" ?/ ?", " OR ", crate["license"])
    directory = Path(crate["manifest_path"]).parent
    matches = [path for path in directory.iterdir() if LICENSE_FILE.match(path.name)]
    files = sorted(file for path in matches for file in [path, *path.glob("*")] if file.is_file())
    texts = [read_text(file) for file in files] or [standard_text(license, ", ".join(crate["authors"]) or f"the authors of {name}")]
    return Component(name, version, f"pkg:cargo/{name}@{quote(version)}", license, texts, sha256)


def bundled_component(crate: Crate) -> Component | None:
    name = crate["name"]
    if name not in BUNDLED_LIBRARIES and any(used["name"] in ("cc", "cmake") and used["kind"] == "build" for used in crate["dependencies"]):
        raise NoticeError(f"the crate {name} compiles C; add its library to BUNDLED_LIBRARIES in {__file__}")
    if not (library := BUNDLED_LIBRARIES.get(name)):
        return None
    directory = Path(crate["manifest_path"]).parent
    if not (numbers := re.search(library.version_pattern, read_text(directory / library.header), re.DOTALL)):
        raise NoticeError(f"{directory / library.header} does not define the version of {library.name}")
    version = ".".join(str(int(number)) for number in numbers.groups())
    texts = [read_text(directory / file) for file in library.license_files]
    return Component(library.name, version, f"pkg:github/{library.repository}@v{version}", library.license, texts)


def standard_library() -> Component:
    version, license = output("rustc", "--version").split()[1], "MIT OR Apache-2.0"
    return Component("rust-std", version, f"pkg:github/rust-lang/rust@{version}", license, [standard_text(license, "The Rust Project Developers")])


def cxx_library(version: str) -> Component:
    texts = [standard_text(name, "Free Software Foundation, Inc.") for name in ("GPL-3.0-or-later", "GCC-exception-3.1")]
    return Component("libstdc++", version, f"pkg:generic/libstdc%2B%2B@{version}", "GPL-3.0-or-later WITH GCC-exception-3.1", texts)


def find_components(package: str, target: str, runtimes: list[Component]) -> tuple[Component, list[Component]]:
    """Returns the package, which stands for all crates of the workspace, and the code of others in it."""
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={target}"))
    crates = {(crate["name"], crate["version"]): crate for crate in metadata["packages"]}
    checksums = {(entry["name"], entry["version"]): entry.get("checksum") for entry in tomllib.loads(read_text(ROOT / "Cargo.lock"))["package"]}
    graph = linked_crates(package, target)
    own_crate = crates[next(iter(graph))]
    root = Component(package, own_crate["version"], f"pkg:generic/{package}@{own_crate['version']}", own_crate["license"], [])
    of_crate = {id: crate_component(crates[id], checksums[id]) if crates[id]["source"] else root for id in graph}
    components = list(runtimes)
    root.dependencies |= {runtime.purl for runtime in runtimes}
    for id, component in of_crate.items():
        component.dependencies |= {of_crate[used].purl for used in graph[id]} - {root.purl}
        if component is not root:
            components.append(component)
        if library := bundled_component(crates[id]):
            component.dependencies.add(library.purl)
            components.append(library)
    return root, sorted(components, key=lambda component: (component.name, component.purl))


def bill_of_materials(root: Component, components: list[Component]) -> dict[str, Any]:
    """Returns a document without a time or a serial number, so that equal sources give equal files."""
    def describe(component: Component, kind: str) -> dict[str, Any]:
        hashes = {"hashes": [{"alg": "SHA-256", "content": component.sha256}]} if component.sha256 else {}
        names = {"bom-ref": component.purl, "name": component.name, "version": component.version, "purl": component.purl}
        return {"type": kind, **names, "licenses": [{"expression": component.license}], **hashes}

    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": describe(root, "application")},
        "components": [describe(component, "library") for component in components],
        "dependencies": [{"ref": component.purl, "dependsOn": sorted(component.dependencies)} for component in [root, *components]],
    }


def third_party_licenses(root: Component, components: list[Component]) -> str:
    users = defaultdict(list)
    for component in components:
        for text in component.license_texts:
            users[text].append(f"{component.name} {component.version} ({component.license})")
    sections = [f"{root.name} {root.version} contains the code of these projects. Each text follows the names of the projects that use it."]
    sections += ["\n".join(["=" * 80, *names, "-" * 80, text]) for text, names in users.items()]
    return "\n\n".join(sections) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", choices=PACKAGES)
    parser.add_argument("directory", type=Path, help="receives LICENSE, THIRD-PARTY-LICENSES and sbom.cdx.json")
    parser.add_argument("--target", help="the Rust target of the package; default: this machine")
    parser.add_argument("--static-libstdcxx", metavar="VERSION", help="the program contains the C++ library of this GCC")
    arguments = parser.parse_args()
    try:
        runtimes = [standard_library()] + ([cxx_library(arguments.static_libstdcxx)] if arguments.static_libstdcxx else [])
        root, components = find_components(arguments.package, arguments.target or output("rustc", "--print", "host-tuple"), runtimes)
    except NoticeError as error:
        sys.exit(str(error))
    arguments.directory.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(ROOT / "LICENSE", arguments.directory / "LICENSE")
    (arguments.directory / "THIRD-PARTY-LICENSES").write_text(third_party_licenses(root, components), encoding="utf-8")
    (arguments.directory / "sbom.cdx.json").write_text(json.dumps(bill_of_materials(root, components), indent=1) + "\n")


if __name__ == "__main__":
    main()
