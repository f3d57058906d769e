"""Files below encryption keys, in a cluster of their own."""

import errno
import multiprocessing
import os
from urllib.request import ProxyHandler, Request, build_opener

import fsspec
import pytest
from harness.cluster import Cluster


@pytest.fixture(scope="module")
def keyed_cluster(tmp_path_factory):
    with Cluster(os.environ["ASHLAR"], tmp_path_factory.mktemp("keyed") / "c", 1) as started:
        started.use_master_key()
        started.start()
        for key in "ab":
            started.create_encryption_key(key)
            started.create_encrypted_directory(f"/{key}", key)
        yield started


@pytest.fixture
def fs(keyed_cluster):
    return fsspec.filesystem("ashlar", config=f"{keyed_cluster.root}/client.toml")


def test_copy_gets_the_key_of_its_directory(fs):
    fs.pipe("/a/original", data := os.urandom(100_000))
    for name, key in [("/b/copy", "b"), ("/copy", None)]:
        fs.copy("/a/original", name)
        assert (fs.cat(name), fs.info(name)["encryption_key"]) == (data, key)
        assert fs.info(name) in fs.ls(os.path.dirname(name), detail=True)


def test_move_between_keys_keeps_content_and_attributes(fs, keyed_cluster):
    files = {"small": b"x", "deep/large": os.urandom(100_000)}
    fs.pipe({f"/a/tree/{name}": data for name, data in files.items()})
    keyed_cluster.run("fs", "ln", "-s", "small", "/a/tree/link")
    fs.chmod("/a/tree/small", 0o440)
    fs.chmod("/a/tree/deep", 0o750)

    def describe(root):
        entries = fs.find(root, withdirs=True, detail=True)
        return {name.removeprefix(root): [info[key] for key in ("type", "mode", "mtime", "islink")] for name, info in entries.items()}

    before = describe("/a/tree")
    fs.mv("/a/tree", "/b/new/tree", recursive=True)
    assert (describe("/b/new/tree"), fs.exists("/a/tree")) == (before, False)
    for name, data in files.items():
        assert (fs.cat(f"/b/new/tree/{name}"), fs.info(f"/b/new/tree/{name}")["encryption_key"]) == (data, "b")


def test_move_between_keys_keeps_the_properties_of_an_object(fs, keyed_cluster):
    keyed_cluster.run("object", "mb", "--root=/a", "first")
    keyed_cluster.run("object", "mb", "--root=/b", "second")
    access, secret = keyed_cluster.access_key(0)
    variables = {"AWS_ENDPOINT_URL": keyed_cluster.start_s3(), "AWS_ACCESS_KEY_ID": access, "AWS_SECRET_ACCESS_KEY": secret}
    url = keyed_cluster.run("object", "presign", "--method=PUT", "first/page", **variables).strip()
    build_opener(ProxyHandler({})).open(Request(url, b"<p>", {"Content-Type": "text/html"}, method="PUT")).close()
    fs.chmod("/a/first/page", 0o600)
    fs.mv("/a/first/page", "/b/second/page")
    [moved] = keyed_cluster.json("object", "stat", "second/page")
    assert (moved["content_type"], moved["encryption_key"], fs.info("/b/second/page")["mode"] & 0o777) == ("text/html", "b", 0o600)


def test_move_between_keys_refuses_a_file_with_a_writer(fs):
    fs.pipe("/a/log", b"first")
    with fs.open("/a/log", "ab") as log:
        log.write(b", second")
        with pytest.raises(OSError, match="being changed") as raised:
            fs.mv("/a/log", "/b/log")
    assert (raised.value.errno, fs.cat("/a/log"), fs.exists("/b/log")) == (errno.EBUSY, b"first, second", False)


def test_child_does_not_use_the_blocks_of_its_parent(fs):
    data = os.urandom(100_000)
    # The second write leaves a preallocated block.
    for name in ("/a/1", "/a/2"):
        fs.pipe(name, data)
    pending = fs._connection.put("/a/parent", data, True)

    def child():
        with pytest.raises(OSError, match="parent process"):
            pending.wait()
        fs.pipe("/a/child", data[::-1])

    process = multiprocessing.get_context("fork").Process(target=child, daemon=True)
    process.start()
    process.join(120)
    pending.wait()
    assert (process.exitcode, fs.cat("/a/parent"), fs.cat("/a/child")) == (0, data, data[::-1])
