"""Uses one large directory through each interface that has directories: large_directory.py ASHLAR [ENTRIES]

It needs root and the clients of the interface thrasher; large-directory.sh provides those."""

import json
import os
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote
from xml.etree import ElementTree

import boto3
import fsspec
import hdfs_native
import tables
from botocore.config import Config
from harness.hadoop import HdfsCluster
from harness.results import Measurement, report

BUCKET = "large"
PREFIX = "directory"
DIRECTORY = f"/s3/{BUCKET}/{PREFIX}"
SINGLE_FILES = 20
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class DirectoryClient(NamedTuple):
    """The calls of one interface. The listing returns names or paths, and the others take a name."""

    listing: Callable[[], Iterable[str]]
    create: Callable[[str], object]
    stat: Callable[[str], object]
    remove: Callable[[str], object]


def command_line(cluster: HdfsCluster) -> DirectoryClient:
    def call(*arguments: str) -> Callable[[str], str]:
        return lambda name: cluster.run("fs", *arguments, f"{DIRECTORY}/{name}")

    return DirectoryClient(lambda: call("ls")("").splitlines(), call("truncate", "--size=0"), call("stat"), call("rm"))


def mount(cluster: HdfsCluster) -> DirectoryClient:
    path = Path(f"{cluster.mount()}{DIRECTORY}")
    return DirectoryClient(lambda: os.listdir(path), lambda name: (path / name).touch(), lambda name: (path / name).stat(), lambda name: (path / name).unlink())


def in_directory(*calls: Callable[[str], object]) -> list[Callable[[str], object]]:
    def by_name(call: Callable[[str], object]) -> Callable[[str], object]:
        return lambda name: call(f"{DIRECTORY}/{name}")

    return [by_name(call) for call in calls]


def python(cluster: HdfsCluster) -> DirectoryClient:
    files = fsspec.filesystem("ashlar", config=cluster.root / "client.toml")
    return DirectoryClient(lambda: files.ls(DIRECTORY, detail=False), *in_directory(files.touch, files.info, files.rm))


def hdfs(cluster: HdfsCluster) -> DirectoryClient:
    client = hdfs_native.Client(f"hdfs://{cluster.address}")
    calls = in_directory(lambda path: client.create(path).close(), client.get_file_info, client.delete)
    return DirectoryClient(lambda: (status.path for status in client.list_status(DIRECTORY)), *calls)


def fetch(url: str, method: str = "GET") -> bytes:
    with OPENER.open(urllib.request.Request(url, method=method)) as response:
        return response.read()


def webhdfs(cluster: HdfsCluster) -> DirectoryClient:
    def call(name: str, query: str, method: str = "GET") -> Any:
        return json.loads(fetch(f"http://{cluster.address}/webhdfs/v1{DIRECTORY}/{name}?user.name=root&op={query}", method))

    def listing() -> Iterator[str]:
        after = ""
        while page := call("", f"LISTSTATUS_BATCH&startAfter={after}")["DirectoryListing"]["partialListing"]["FileStatuses"]["FileStatus"]:
            yield from (status["pathSuffix"] for status in page)
            after = page[-1]["pathSuffix"]

    def create(name: str) -> None:
        fetch(call(name, "CREATE&noredirect=true", "PUT")["Location"], "PUT")

    return DirectoryClient(listing, create, lambda name: call(name, "GETFILESTATUS"), lambda name: call(name, "DELETE", "DELETE"))


def s3(cluster: HdfsCluster) -> DirectoryClient:
    key = json.loads(cluster.run("admin", "key", "create", "--user=root", "--json"))
    credentials = {"aws_access_key_id": key["access_key"], "aws_secret_access_key": key["secret_key"]}
    client = boto3.client("s3", "us-east-1", endpoint_url=cluster.start_s3(), config=Config(signature_version="s3v4", proxies={}), **credentials)

    def listing() -> Iterator[str]:
        # boto3 would spend most of the time on parsing dates.
        parameters = {"Bucket": BUCKET, "Prefix": f"{PREFIX}/", "Delimiter": "/"}
        while True:
            page = ElementTree.fromstring(fetch(client.generate_presigned_url("list_objects_v2", parameters)))
            keys = (unquote(key.text) for key in page.iterfind("{*}Contents/{*}Key"))
            yield from (key for key in keys if key != parameters["Prefix"])
            if not (token := page.findtext("{*}NextContinuationToken")):
                return
            parameters["ContinuationToken"] = token

    def call(method: Callable[..., object]) -> Callable[[str], object]:
        return lambda name: method(Bucket=BUCKET, Key=f"{PREFIX}/{name}")

    return DirectoryClient(listing, call(client.put_object), call(client.head_object), call(client.delete_object))


def measure(column: str, client: DirectoryClient, expected: list[str]) -> Iterator[Measurement]:
    begun = time.monotonic()
    names = [path.rpartition("/")[2] for path in client.listing()]
    yield report("list", "s", [time.monotonic() - begun], column=column)
    if sorted(names) != expected:
        raise RuntimeError(f"{column} lists {len(names)} of {len(expected)} entries; differences: {sorted(set(names) ^ set(expected))[:5]}")
    for metric, call in {"create": client.create, "stat": client.stat, "remove": client.remove}.items():
        begun = time.monotonic()
        for number in range(SINGLE_FILES):
            call(f"new{number}")
        yield report(metric, "ms", [(time.monotonic() - begun) * 1000 / SINGLE_FILES], column=column)


def main() -> None:
    entries = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
    expected = [f"f{number:07}" for number in range(entries)]
    clients = {"ashlar fs": command_line, "mount": mount, "Python": python, "S3": s3, "hdfs://": hdfs, "WebHDFS": webhdfs}
    with tempfile.TemporaryDirectory() as scratch, HdfsCluster(sys.argv[1], Path(scratch) / "c", nodes=1, gateways=1) as cluster:
        cluster.start()
        cluster.run("bench", "meta", "--json", f"--populate={entries}", f"--files-per-directory={entries}")
        cluster.run("object", "mb", BUCKET)
        cluster.run("fs", "mv", "/populated/d000000", DIRECTORY)
        results = [result for column, connect in clients.items() for result in measure(column, connect(cluster), expected)]
        for role, mib in cluster.memory_mib("VmHWM").items():
            report(f"peak memory of the {role}", "MiB", [mib])
        begun = time.monotonic()
        cluster.run("fs", "rm", "--recursive", "--skip-trash", "--yes", DIRECTORY)
        report("remove the directory", "s", [time.monotonic() - begun])
    print(tables.comparison(results), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
