"""Markers that are written below a key, and the keys themselves, are in no volume, Raft log, state, backup or log file.

The tests run in order. The first ones write markers through the clients of the interface thrasher, and the last ones search for all of them.
"""

import base64
import errno
import hashlib
import os
import secrets
import signal
import subprocess
from contextlib import suppress

import pytest
from harness.disk_search import search
from harness.key_streams import replicas
from harness.wait import wait_until
from stored_keys import block_keys, inline_keys, named_keys
from thrasher import world as world_module
from thrasher.interfaces import INTERFACES
from thrasher.interfaces.posix import CREATE
from thrasher.users import OWNER, ROOT, STRANGER

# Inline content, a record of a container, and replica files of two blocks.
INLINE = 320
SMALL = 80_000
LARGE = 1_400_000
WRITERS = ["cli", "mount", "mount-fsync", "python", "hdfs", "webhdfs", "s3"]
PLACES = {"replica file": "dn*/final", "container": "dn*/containers", "Raft log": "nn1/log", "state": "nn1/state", "backup": "backup", "log file": "*.log"}


@pytest.fixture(scope="module")
def world():
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(world_module.SETTINGS, "RUST_LOG", "debug")
        patch.setitem(world_module.SETTINGS, "ASHLAR_NAMENODE__AUDIT", "all")
        # The blocks of refused writes stay on the disks for the search.
        patch.setitem(world_module.SETTINGS, "ASHLAR_NAMENODE__DELETE_HOLDOFF", "1h")
        with world_module.running_world(os.environ["ASHLAR"]) as started:
            for key in ("main", "other"):
                started.create_encryption_key(key)
            yield started


@pytest.fixture(scope="module")
def markers():
    """All markers that must not be found, by their origins."""
    return {}


def new_marker():
    return secrets.token_urlsafe(24).encode()


@pytest.fixture
def marked(markers, request):
    """Returns data of some length that repeats a new marker, so that the search also finds a part of it."""

    def create(length):
        markers[f"{request.node.name}, {length} bytes, marker {len(markers)}"] = marker = new_marker()
        return (marker * (length // len(marker) + 1))[:length]

    return create


@pytest.fixture
def bucket(world):
    directory = world.create_bucket()
    world.run("admin", "policy", "set", "key", "main", f"--path={directory}")
    return directory


def stored(world, directory, name):
    return world.observer.cat_file(f"{directory}/{name}")


@pytest.mark.parametrize("interface", [*WRITERS, "old-cli", "old-mount"])
def test_writes(world, bucket, marked, interface):
    client = INTERFACES[interface](world, bucket, OWNER)
    for length in (INLINE, SMALL, LARGE):
        name = str(length)
        client.write(name, content := marked(length))
        # The second append moves an inline file to a block.
        for added in (INLINE, SMALL) if client.offers("append") else ():
            client.append(name, data := marked(added))
            content += data
        assert client.read(name) == stored(world, bucket, name) == content


@pytest.mark.parametrize("interface", ["mount", "mount-fsync", "nbd"])
def test_overwrites(world, bucket, marked, interface):
    client = INTERFACES[interface](world, bucket, ROOT)
    for length in (4096, LARGE):
        world.observer.pipe_file(f"{bucket}/disk", original := marked(length))
        client.patch("disk", [(512, data := marked(length // 2))])
        assert client.read("disk") == stored(world, bucket, "disk") == original[:512] + data + original[512 + len(data) :]


def test_inline_file_with_too_many_segments(world, bucket, marked):
    client = INTERFACES["mount"](world, bucket, OWNER)
    client.write("file", marked(INLINE))
    content = marked(40 * 100)
    for offset in range(0, len(content), 100):
        client.patch("file", [(offset, content[offset : offset + 100])])
    assert stored(world, bucket, "file") == content


def test_deferred_changes(world, bucket, marked):
    client = INTERFACES["mount-fsync"](world, bucket, OWNER)
    before = world.operations()
    client.mkdir("tree")
    expected = {}
    for number, length in enumerate([INLINE, SMALL] * 10):
        client.write("tree/new", first := marked(length))
        client.append("tree/new", second := marked(INLINE))
        client.move("tree/new", f"tree/{number}")
        expected[f"tree/{number}"] = first + second
    client.write("tree/removed", marked(INLINE))
    client.remove("tree/removed")
    assert all(stored(world, bucket, name) == content for name, content in expected.items())
    assert (world.operations() - before)["CommitDeferred"] > 0


@pytest.mark.parametrize("interface", ["mount", "mount-fsync"])
def test_journals(world, bucket, marked, interface):
    journals = world.operations()["OpenJournal"]
    writer = INTERFACES[interface](world, bucket, OWNER).open_writer("log")
    writer.write(content := bytearray(marked(SMALL)))
    record = marked(INLINE)

    def append_synced():
        for _ in range(10):
            writer.write(record)
            content.extend(record)
        return world.operations()["OpenJournal"] > journals

    wait_until("the file has a journal", append_synced)
    append_synced()
    assert stored(world, bucket, "log") == content
    writer.close()


@pytest.mark.parametrize("interface", ["cli", "mount", "python", "s3"])
def test_copies_between_keys(world, bucket, marked, interface):
    client = INTERFACES[interface](world, bucket, ROOT)
    world.create_encrypted_directory(f"{bucket}/other", "other")
    for length in (INLINE, SMALL):
        client.write("source", content := marked(length))
        for target in ("copy", "other/copy"):
            client.copy("source", target)
            assert stored(world, bucket, target) == content


def test_rewrite_under_another_key(world, bucket, marked):
    files = {f"{bucket}/{length}": marked(length) for length in (INLINE, SMALL, LARGE)}
    world.observer.pipe(files)
    world.run("admin", "encryption", "rotate", "other")
    world.run("fs", "encrypt", "-R", "--key=other", bucket)
    assert world.observer.cat(list(files)) == files


@pytest.mark.parametrize("headers", [{}, {"ServerSideEncryption": "AES256"}, {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "other"}], ids=["bucket", "s3", "kms"])
def test_objects_with_metadata_and_checksums(world, bucket, marked, markers, headers):
    # With headers, only the request asks for encryption.
    client = INTERFACES["s3"](world, world.create_bucket() if headers else bucket, OWNER)
    client.request("put_bucket_versioning", VersioningConfiguration={"Status": "Enabled"})

    def check(content, metadata):
        response = client.request("get_object", Key="object")
        assert (response["Body"].read(), response["Metadata"]) == (content, metadata)

    for length in (INLINE, SMALL):
        content = marked(length)
        markers[f"checksum of {length} bytes with {headers}"] = digest = hashlib.sha256(content).digest()
        metadata = {"note": marked(32).decode()}
        client.request("put_object", Key="object", Body=content, Metadata=metadata, ChecksumSHA256=base64.b64encode(digest).decode(), **headers)
        check(content, metadata)

        metadata = {"note": marked(32).decode()}
        source = f"{os.path.basename(client.root)}/object"
        client.request("copy_object", Key="object", CopySource=source, Metadata=metadata, MetadataDirective="REPLACE", **headers)
        check(content, metadata)

        metadata = {"note": marked(32).decode()}
        upload = {"Key": "object", "UploadId": client.request("create_multipart_upload", Key="object", Metadata=metadata, **headers)["UploadId"]}
        etag = client.request("upload_part", **upload, PartNumber=1, Body=(content := marked(length)))["ETag"]
        client.request("complete_multipart_upload", **upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        check(content, metadata)

        with pytest.raises(OSError, match="NoSuchUpload"):
            client.request("upload_part", **upload, PartNumber=2, Body=marked(length))
        with pytest.raises(OSError, match="PreconditionFailed"):
            client.request("put_object", Key="object", Body=marked(length), Metadata={"note": marked(32).decode()}, IfNoneMatch="*", **headers)


def test_objects_with_a_customer_key(world, marked):
    client = INTERFACES["s3"](world, world.create_bucket(), OWNER)
    headers = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": marked(32)}
    for length in (INLINE, SMALL):
        client.request("put_object", Key="object", Body=(content := marked(length)), **headers)
        assert client.request("get_object", Key="object", **headers)["Body"].read() == content
        with pytest.raises(OSError):
            client.request("put_object", Key="refused", Body=marked(length), ServerSideEncryption="AES256", **headers)
        for interface in ("cli", "mount", "python", "webhdfs", "s3"):
            with pytest.raises(OSError):
                INTERFACES[interface](world, client.root, OWNER).read("object")


def write_durably(client, name, data):
    """A mount may report a refusal as late as the sync."""
    if client.offers("sync"):
        with client.opened(name, CREATE) as descriptor:
            os.write(descriptor, data)
            client.sync(descriptor)
    else:
        client.write(name, data)


def check_refused(client, name, marked, code=None):
    for length in (INLINE, SMALL):
        with pytest.raises(OSError) as refusal:
            write_durably(client, name, marked(length))
        assert refusal.value.errno == code if code else refusal.value.errno != errno.EIO, (type(client), refusal.value)


def test_writes_without_permission(world, bucket, marked):
    world.observer.pipe_file(f"{bucket}/file", marked(INLINE))
    # The second mode also hides the key from the user.
    for mode in (0o755, 0o700):
        world.observer.chmod(bucket, mode)
        for interface in WRITERS:
            client = INTERFACES[interface](world, bucket, STRANGER)
            check_refused(client, "new", marked, errno.EACCES)
            if client.offers("append"):
                with pytest.raises(PermissionError):
                    client.append("file", marked(INLINE))


def test_writes_beyond_a_quota(world, bucket, marked):
    world.run("fs", "quota", "--space=100", bucket)
    for interface in WRITERS:
        check_refused(INTERFACES[interface](world, bucket, OWNER), interface, marked, errno.EDQUOT)
    world.run("fs", "quota", "--space=none", bucket)
    world.clear_losses()


@pytest.mark.parametrize("interface", [*WRITERS, "old-cli", "old-mount"])
def test_writes_with_a_missing_parent(world, bucket, marked, interface):
    client = INTERFACES[interface](world, bucket, OWNER)
    if interface == "s3" or "write" in client.dialect.creates_parents:
        for length in (INLINE, SMALL):
            client.write(f"{length}/missing/file", marked(length))
    else:
        check_refused(client, "missing/file", marked)
    if interface != "s3":
        client.write("file", b"")
        check_refused(client, "file/below", marked)


@pytest.mark.parametrize("interface", ["mount", "mount-fsync", "python", "hdfs"])
def test_writes_to_removed_files(world, bucket, marked, interface):
    client = INTERFACES[interface](world, bucket, ROOT)
    for length in (INLINE, SMALL):
        world.observer.pipe_file(f"{bucket}/tree/old", marked(length))
        writers = [client.open_writer("tree/new"), client.open_appender("tree/old")]
        world.run("fs", "rm", "--recursive", "--skip-trash", f"{bucket}/tree")
        # Interfaces differ on whether an open file outlives its name.
        for writer in writers:
            with suppress(OSError):
                writer.write(marked(length))
            with suppress(OSError):
                writer.close()
    world.clear_losses()


def test_writes_under_a_disabled_key(world, bucket, marked):
    world.observer.pipe_file(f"{bucket}/file", content := marked(INLINE))
    clients = {interface: INTERFACES[interface](world, bucket, ROOT) for interface in WRITERS}
    writers = {length: clients["python"].open_writer(f"open-{length}") for length in (INLINE, SMALL)}
    world.run("admin", "encryption", "disable", "main")
    try:
        for interface, client in clients.items():
            check_refused(client, interface, marked)
            with pytest.raises(OSError, match="(?i)key"):
                client.read("file")
            if client.offers("append"):
                with pytest.raises(OSError, match="(?i)key"):
                    client.append("file", marked(INLINE))
        for length, writer in writers.items():
            with pytest.raises(OSError, match="disabled"):
                writer.write(marked(length))
                writer.close()
    finally:
        world.run("admin", "encryption", "enable", "main")
    assert stored(world, bucket, "file") == content


@pytest.mark.parametrize(("interface", "message"), [("cli-0.3", r"encrypt.*0\.4|0\.4.*encrypt"), ("mount-0.3", "not supported")])
def test_released_program_is_refused(world, bucket, marked, interface, message):
    client = INTERFACES[interface](world, bucket, ROOT)
    for length in (INLINE, SMALL, LARGE):
        world.observer.pipe_file(f"{bucket}/file", content := marked(length))
        calls = [lambda: client.read("file"), lambda: client.write("new", marked(length))]
        # The mount appends to other files through preallocated blocks, which have their own test.
        if interface == "cli-0.3" or length == INLINE:
            calls.append(lambda: client.append("file", marked(length)))
        for call in calls:
            with pytest.raises(OSError, match=message):
                call()
        assert client.listing("") == {"file": length}
        assert stored(world, bucket, "file") == content


@pytest.mark.parametrize("interface", ["old-cli", "old-mount", "cli-0.3", "mount-0.3"])
def test_released_program_cannot_read_with_a_customer_key(world, marked, interface):
    client = INTERFACES["s3"](world, world.create_bucket(), OWNER)
    client.request("put_object", Key="object", Body=marked(SMALL), SSECustomerAlgorithm="AES256", SSECustomerKey=marked(32))
    released = INTERFACES[interface](world, client.root, OWNER)
    assert released.listing("") == {"object": SMALL}
    with pytest.raises(OSError):
        released.read("object")


def is_on_a_volume(world, marker):
    for path in world.root.glob("dn?/**/*"):
        with suppress(FileNotFoundError):
            if path.is_file() and marker in path.read_bytes():
                return True
    return False


@pytest.mark.parametrize(("is_refused_at_once", "holdoff"), [("false", "0s"), ("true", "1h")])
def test_released_program_leaves_no_plaintext_block(monkeypatch, tmp_path, is_refused_at_once, holdoff):
    """It fills preallocated blocks before it names their file. They are deleted without grace, or with the setting never stored."""
    monkeypatch.setitem(world_module.SETTINGS, "ASHLAR_NAMENODE__DELETE_HOLDOFF", holdoff)
    marker = new_marker()
    content = marker * (SMALL // len(marker))
    for number in range(4):
        (tmp_path / str(number)).write_bytes(content)
    with world_module.running_world(os.environ["ASHLAR"]) as world:
        world.create_encryption_key("main")
        world.create_encrypted_directory("/secret", "main")
        mount = INTERFACES["mount-0.3"](world, "/secret", ROOT)
        world.variables["ASHLAR_NAMENODE__ENCRYPTION__REFUSE_OLDER_CLIENTS"] = is_refused_at_once
        world.kill("nn1")
        world.start_servers()
        wait_until("the cluster is healthy", lambda: world.status().get("health") == "healthy")
        INTERFACES["cli"](world, "/secret", ROOT).write("file", bytes(SMALL))
        with pytest.raises(OSError, match="encrypt"):
            INTERFACES["cli-0.3"](world, "/secret", ROOT).run("fs", "put", "--recursive", str(tmp_path), "/secret/tree")
        with pytest.raises(OSError, match="not supported"):
            mount.append("file", content)
        wait_until("no volume has the plaintext", lambda: not is_on_a_volume(world, marker))


def test_replica_decrypts_with_openssl(world, bucket, marked):
    INTERFACES["cli"](world, bucket, OWNER).write("file", content := marked(SMALL + 7))
    block, ciphertext = next((block, data) for block, data in replicas(world.root) if len(data) == len(content))
    command = ["openssl", "enc", "-d", "-aes-256-ctr", "-K", block_keys(world.root)[block].hex(), "-iv", 32 * "0"]
    assert subprocess.run(command, input=ciphertext, stdout=subprocess.PIPE, check=True).stdout == content


@pytest.fixture(scope="module")
def findings(world, markers):
    """The files that contain each marker, key and control. A control is a marker that is written without a key."""
    controls = {f"control {length}": new_marker() for length in (INLINE, SMALL, LARGE)}
    directory = world.create_bucket()
    for length in (INLINE, SMALL, LARGE):
        world.observer.pipe_file(f"{directory}/{length}", controls[f"control {length}"] * (length // 32))
    # Names are logged, and are not encrypted.
    controls["control name"] = new_marker()
    INTERFACES["s3"](world, directory, ROOT).write(controls["control name"].decode(), b"")
    # The checkpoint also writes the state to its files.
    world.run("admin", "backup", world.root / "backup")
    keys = {"master key": bytes.fromhex((world.root / "master.key").read_text())}
    keys |= {f"key of block {block}": key for block, key in block_keys(world.root).items()}
    keys |= {f"inline key {number}": key for number, key in enumerate(inline_keys(world.root))}
    keys |= {f"named key {key}, version {version}": secret for (key, version), secret in named_keys(world.root).items()}
    paths = [path for pattern in ("nn?", "dn?", "backup", "*.log", "master.key") for path in world.root.glob(pattern)]
    for process in world.processes.values():
        process.send_signal(signal.SIGSTOP)
    try:
        return search(paths, markers | controls | keys)
    finally:
        for process in world.processes.values():
            process.send_signal(signal.SIGCONT)


@pytest.mark.parametrize("place", PLACES)
def test_search_finds_plaintext(world, findings, place):
    files = {file for name, files in findings.items() if name.startswith("control") for file in files}
    assert any(file.is_relative_to(path) for file in files for path in world.root.glob(PLACES[place]))


def test_no_marker_is_stored(markers, findings):
    assert markers
    leaks = [f"{name}: {sorted(map(str, findings[name]))}" for name in markers if name in findings]
    assert not leaks, "\n".join(leaks)


def test_no_key_is_stored(world, markers, findings):
    keys = {name: files for name, files in findings.items() if name not in markers and not name.startswith("control")}
    assert keys == {"master key": {world.root / "master.key"}}
