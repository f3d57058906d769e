"""The permissions of new files, and writes that cannot succeed."""

import asyncio
import errno
import os

import pytest


def write_by_open(fs, path):
    with fs.open(path, "wb") as file:
        file.write(bytes(300_000))


WRITES = {
    "open": write_by_open,
    "append": lambda fs, path: fs.open(path, "ab").close(),
    "pipe": lambda fs, path: fs.pipe(path, b"new"),
    "put": lambda fs, path: fs.put(__file__, path),
}


def mode(fs, path):
    return fs.info(path)["mode"] & 0o777


@pytest.mark.parametrize("umask", [0o077, 0o022, 0o002])
def test_umask_applies_to_files_and_their_parents(fs, root, umask):
    os.umask(umask)
    for name, write in WRITES.items():
        write(fs, f"{root}/{name}/parent/file")
    fs.makedirs(f"{root}/made/directory")
    fs.mv(f"{root}/pipe/parent/file", f"{root}/moved/parent/file")
    found = {(info["type"], info["mode"] & 0o777) for name, info in fs.find(root, withdirs=True, detail=True).items() if name != root}
    assert found == {("file", 0o666 & ~umask), ("directory", 0o777 & ~umask)}


def test_mode_of_mkdir_applies_to_the_last_directory(fs, root):
    os.umask(0o022)
    fs.mkdir(f"{root}/parent/team", mode=0o770)
    assert [fs.info(f"{root}/{name}")["mode"] & 0o7777 for name in ("parent", "parent/team")] == [0o755, 0o750]


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_rewritten_file_keeps_its_mode_and_owner(fs, root, stranger, write):
    fs.chmod(root, 0o777)
    stranger.pipe(path := f"{root}/token", b"old")
    fs.chmod(path, 0o700)
    write(fs, path)
    assert (mode(fs, path), fs.info(path)["uid"], fs.info(path)["gid"]) == (0o700, 4321, 4321)


def test_rewritten_file_keeps_its_access_control_list(cluster, fs, root):
    fs.pipe({(path := f"{root}/shared"): b"old", f"{root}/other": b"other"})
    cluster.run("fs", "setfacl", "-m", "u:4321:rw,g::-,o::-", path)
    before = cluster.run("fs", "getfacl", path)
    for write in [write_by_open, WRITES["pipe"], lambda fs, path: fs.copy(f"{root}/other", path)]:
        write(fs, path)
        assert cluster.run("fs", "getfacl", path) == before


def test_copy_is_as_private_as_its_source(fs, root, tree):
    tree("keys/secret")
    fs.chmod(f"{root}/keys", 0o700)
    fs.chmod(f"{root}/keys/secret", 0o600)
    fs.copy(f"{root}/keys", f"{root}/copy", recursive=True)
    assert (mode(fs, f"{root}/copy"), mode(fs, f"{root}/copy/secret")) == (0o700, 0o600)


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_write_goes_through_a_link(fs, root, tree, link, write):
    tree("deep/sub/other", "deep/existing")
    link("deep/sub", "directory")
    for name in ["existing", "missing"]:
        link(f"../{name}", f"deep/sub/{name}")
        write(fs, f"{root}/directory/{name}")
        assert fs.info(f"{root}/directory/{name}")["ino"] == fs.info(f"{root}/deep/{name}")["ino"]


def test_write_that_cannot_succeed_fails_at_open(cluster, fs, root, tree, link, stranger):
    tree("file", "sticky/file")
    fs.chmod(f"{root}/sticky", 0o1777)
    link("loop", "loop")
    cluster.run("fs", "snapshot", "allow", root)
    fs.create_snapshot(root, "past")
    for expected, user, name in [
        (errno.EACCES, stranger, "file"),
        (errno.EACCES, stranger, "new/parent/file"),
        (errno.EPERM, stranger, "sticky/file"),
        (errno.EISDIR, fs, "sticky"),
        (errno.ENOTDIR, fs, "file/below"),
        (errno.ELOOP, fs, "loop"),
        (errno.EROFS, fs, ".snapshot/past/new"),
    ]:
        for open_file in [user.open, lambda *arguments: asyncio.run(user.open_async(*arguments))]:
            with pytest.raises(OSError) as failure:
                open_file(f"{root}/{name}", "wb")
            assert failure.value.errno == expected, name
    for user in [stranger, stranger, fs]:
        write_by_open(user, f"{root}/sticky/own")
    fs.delete_snapshot(root, "past")
