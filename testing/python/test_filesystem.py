"""Paths, errors and the operations beyond those that fsspec tests."""

import asyncio
import errno
import os
import socket
import subprocess
import sys
import tomllib

import fsspec
import pytest
from ashlar import AshlarFileSystem
from harness.cluster import Cluster
from harness.wait import TIMEOUT


def test_url_may_name_the_cluster(cluster, fs, root, monkeypatch):
    address = tomllib.loads((cluster.root / "client.toml").read_text())["namenodes"][0]
    fs.pipe(f"{root}/a", b"data")
    monkeypatch.delenv("ASHLAR_CONFIG")
    named, path = fsspec.url_to_fs(url := f"ashlar://{address}{root}/a")
    assert (named.cat(path), named.unstrip_protocol(path)) == (b"data", url)
    monkeypatch.setenv("ASHLAR_CLUSTER", address)
    assert AshlarFileSystem(skip_instance_cache=True).cat(path) == b"data"


def test_keys_come_from_the_configuration(cluster, tmp_path):
    with Cluster(cluster.ashlar, tmp_path / "c", 1, keys=True) as secured:
        secured.start()
        fs = AshlarFileSystem(config=secured.root / "client.toml", timeout=TIMEOUT, skip_instance_cache=True)
        fs.pipe("/a", bytes(1 << 20))
        assert fs.cat("/a") == bytes(1 << 20)
        del fs


def test_wrong_arguments_name_their_cause(tmp_path):
    with pytest.raises(ValueError, match="ashlar:///"):
        fsspec.open("ashlar://data/file")
    for arguments, cause in [({"cluster": "host"}, "HOST:PORT"), ({"config": tmp_path / "none"}, "no such file"), ({"timeout": -1}, "timeout")]:
        with pytest.raises(ValueError, match=cause):
            AshlarFileSystem(**arguments)


@pytest.mark.parametrize("name", ["a b", "ä€😀", "100%25", "a#b", "x=1", "line\nbreak", os.fsdecode(b"latin\xe9")])
def test_names_are_kept(fs, root, name):
    with fsspec.open(f"ashlar://{root}/{name}", "wb") as file:
        file.write(b"data")
    assert fs.ls(root, detail=False) == [f"{root}/{name}"]


def test_errors_are_those_of_local_files(cluster, fs, root):
    fs.pipe(f"{root}/file", b"data")
    cluster.run("fs", "quota", "--space=1KiB", root)
    for expected, call in [
        (errno.ENOENT, lambda: fs.cat_file(f"{root}/missing")),
        (errno.ENOENT, lambda: fs.rm(f"{root}/missing", recursive=True)),
        (errno.ENOENT, lambda: fs.mv(f"{root}/missing", f"{root}/new/name")),
        (errno.EISDIR, lambda: fs.open(root)),
        (errno.ENOTDIR, lambda: fs.pipe_file(f"{root}/file/below", b"")),
        (errno.EEXIST, lambda: fs.mkdir(root)),
        (errno.ENOTEMPTY, lambda: fs.rm(root)),
        (errno.EINVAL, lambda: fs.info("/nul\0")),
        (errno.EDQUOT, lambda: fs.pipe_file(f"{root}/large", bytes(1 << 20))),
    ]:
        with pytest.raises(OSError) as failure:
            call()
        assert (failure.value.errno, type(failure.value)) == (expected, type(OSError(expected, "")))
    with pytest.raises(OSError):
        fs.rm("", recursive=True)
    assert fs.find(root, withdirs=True) == [root, f"{root}/file"]


@pytest.mark.parametrize("method", ["exists", "isdir", "isfile", "find", "glob"])
def test_unreachable_cluster_does_not_look_empty(method):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        fs = AshlarFileSystem(cluster=f"127.0.0.1:{closed.getsockname()[1]}", timeout=0.2)
        with pytest.raises(TimeoutError):
            getattr(fs, method)("/data/*" if method == "glob" else "/data")


def test_move_is_a_rename(fs, root):
    fs.pipe({f"{root}/staged/a": b"new", f"{root}/old": b"old"})
    inode = fs.info(f"{root}/staged/a")["ino"]
    fs.mv(f"{root}/staged", f"{root}/tables/final", recursive=True)
    fs.mv(f"{root}/tables/final/a", f"{root}/old")
    fs.mv(f"{root}/old", f"{root}/tables")
    assert [(name, info["ino"]) for name, info in fs.find(root, detail=True).items()] == [(f"{root}/tables/old", inode)]


def test_removal_does_not_follow_links(cluster, fs, root):
    fs.pipe({f"{root}/kept/a": b"data", f"{root}/gone/b": b""})
    cluster.run("fs", "ln", "-s", f"{root}/kept", f"{root}/gone/directory")
    cluster.run("fs", "ln", "-s", f"{root}/kept/a", f"{root}/gone/file")
    assert [(info["type"], info["size"]) for info in fs.ls(f"{root}/gone")] == [("file", 0), ("link", 0), ("file", 4)]
    fs.rm(f"{root}/gone/**", recursive=True)
    assert fs.find(root) == [f"{root}/kept/a"]


def test_ranges_are_slices(fs, root):
    fs.pipe(f"{root}/a", data := os.urandom(300_000))
    starts, ends = zip(*[(None, None), (5, 200_000), (-7, None), (10, -10), (9, 3), (400_000, None), (-(10**9), 10**12)])
    assert fs.cat_ranges([f"{root}/a"] * len(starts), starts, ends) == [data[start:end] for start, end in zip(starts, ends)]
    first, missing, last = fs.cat_ranges([f"{root}/a", f"{root}/missing", f"{root}/a"], [0, 0, 1], 2)
    assert (first, type(missing), last) == (data[:2], FileNotFoundError, data[1:2])
    with pytest.raises(FileNotFoundError):
        fs.cat_ranges([f"{root}/missing"], 0, 1, on_error="raise")


def test_snapshot_is_a_read_only_past(cluster, fs, root):
    cluster.run("fs", "snapshot", "allow", root)
    fs.pipe(f"{root}/a", b"old")
    snapshot = fs.create_snapshot(root, "first")
    fs.pipe(f"{root}/a", b"new")
    assert (fs.cat(f"{snapshot}/a"), [item["name"] for item in fs.snapshots(root)]) == (b"old", ["first"])
    with pytest.raises(OSError) as failure:
        fs.pipe(f"{snapshot}/a", b"")
    assert failure.value.errno == errno.EROFS
    fs.delete_snapshot(root, "first")
    assert fs.snapshots(root) == []


def test_coroutines_work_in_successive_loops(root):
    fs = AshlarFileSystem(asynchronous=True)

    async def use():
        await asyncio.gather(*(fs._pipe_file(f"{root}/{number}", b"%d" % number) for number in range(100)))
        assert await fs._cat(await fs._glob(f"{root}/9?")) == {f"{root}/{number}": b"%d" % number for number in range(90, 100)}
        async with await fs.open_async(f"{root}/file", "wb") as file:
            await file.write(b"abcdef")
        async with await fs.open_async(f"{root}/file") as file:
            assert (await file.read(2), await file.read()) == (b"ab", b"cdef")
        await fs._rm(root, recursive=True)

    asyncio.run(use())
    asyncio.run(use())


@pytest.mark.parametrize(
    "command",
    [
        # fsspec has no types.
        ["mypy", "--strict", "--config-file=lenient.ini", "--allow-subclassing-any", "--package=ashlar"],
        ["mypy.stubtest", "--mypy-config-file=lenient.ini", "ashlar._native"],
    ],
)
def test_types_match_the_code(command, tmp_path):
    # The types of PyIceberg and its dependencies take many times longer to load than the package.
    (tmp_path / "lenient.ini").write_text("[mypy]\nignore_missing_imports = true\n[mypy-pyiceberg.*]\nfollow_imports = skip\n")
    subprocess.run([sys.executable, "-m", *command], check=True, cwd=tmp_path)
