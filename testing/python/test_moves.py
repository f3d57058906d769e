"""`mv` only renames."""

import errno

import pytest

FILES = ["in/a.csv", "in/b.txt", "in/sub/c.csv", "out/sub/d.csv"]


def below(root, names):
    return [f"{root}/{name}" for name in names] if isinstance(names, list) else f"{root}/{names}"


@pytest.mark.parametrize(
    ("source", "target", "options", "moved"),
    [
        ("in/*.csv", "new", {}, {"in/a.csv": "new/a.csv"}),
        ("in/*", "in/sub/", {}, {"in/a.csv": "in/sub/a.csv", "in/b.txt": "in/sub/b.txt"}),
        ("in/s*", "new/", {"recursive": True}, {"in/sub/c.csv": "new/sub/c.csv"}),
        ("in/*", "out", {"recursive": True}, {"in/a.csv": "out/a.csv", "in/b.txt": "out/b.txt", "in/sub/c.csv": "out/sub/c.csv"}),
        ("in/**", "out", {"recursive": True}, {"in/a.csv": "out/a.csv", "in/b.txt": "out/b.txt", "in/sub/c.csv": "out/sub/c.csv"}),
        ("in/", "out", {"recursive": True}, {"in/a.csv": "out/a.csv", "in/b.txt": "out/b.txt", "in/sub/c.csv": "out/sub/c.csv"}),
        ("in/**/*.csv", "new", {}, {"in/a.csv": "new/a.csv", "in/sub/c.csv": "new/sub/c.csv"}),
        ("in", "new", {"recursive": True, "maxdepth": 1}, {"in/a.csv": "new/a.csv", "in/b.txt": "new/b.txt"}),
        (["in/sub", "out/sub"], ["new/x", "new/y"], {"recursive": True}, {"in/sub/c.csv": "new/x/c.csv", "out/sub/d.csv": "new/y/d.csv"}),
        (["in/a.csv", "in/sub"], "new", {"recursive": True}, {"in/a.csv": "new/a.csv", "in/sub/c.csv": "new/sub/c.csv"}),
        ("in/", "in", {"recursive": True}, {}),
        ("in", "in/", {"recursive": True}, {}),
        ("in/*", "in", {"recursive": True}, {}),
        ([], "new", {}, {}),
    ],
)
def test_files_keep_their_inodes(fs, root, tree, source, target, options, moved):
    tree(*FILES)
    inodes = {name: fs.info(f"{root}/{name}")["ino"] for name in FILES}
    fs.mv(below(root, source), below(root, target), **options)
    expected = {f"{root}/{moved.get(name, name)}": inode for name, inode in inodes.items()}
    assert {name: info["ino"] for name, info in fs.find(root, detail=True).items()} == expected


@pytest.mark.parametrize(
    ("source", "target"),
    [
        ("in/*", "in/sub/"),
        ("in", "in/sub/deeper"),
        ("in/", "in/sub"),
        (["in/a.csv", "in/b.txt"], ["in/b.txt", "in/a.csv"]),
        (["in/a.csv", "in/b.txt"], ["alias/b.txt", "new"]),
        (["in/a.csv", "in/b.txt"], ["new", "new"]),
        (["in/a.csv", "in/a.csv"], ["x", "y"]),
        (["in/sub", "out/sub"], "new"),
        (["in", "in/a.csv"], "new"),
        ("shortcut", "in/a.csv"),
    ],
)
def test_conflict_is_refused_before_any_rename(fs, root, tree, link, source, target):
    contents = tree(*FILES)
    link("in", "alias")
    link("in/a.csv", "shortcut")
    before = contents()
    with pytest.raises(OSError) as failure:
        fs.mv(below(root, source), below(root, target), recursive=True)
    assert (failure.value.errno, contents()) == (errno.EINVAL, before)


def test_directory_is_not_merged_with_itself_through_a_link(fs, root, tree, link):
    contents = tree(*FILES)
    link("in", "alias")
    fs.mv(f"{root}/in/", f"{root}/alias", recursive=True)
    assert contents() == {name: name for name in FILES}


def test_merged_directory_is_removed(fs, root, tree):
    tree(*FILES)
    fs.mv(f"{root}/in/", f"{root}/out", recursive=True)
    assert fs.ls(root, detail=False) == [f"{root}/out"]


@pytest.mark.parametrize("source", ["in/*.csv", "in/"])
def test_file_that_arrives_after_the_listing_stays(fs, root, tree, monkeypatch, source):
    contents = tree("in/a.csv", "out/b.csv")
    list_entries = type(fs._tree).entries

    async def list_and_add(self, directory):
        entries = await list_entries(self, directory)
        await fs._pipe_file(f"{root}/in/late.csv", b"late")
        return entries

    with monkeypatch.context() as patch:
        patch.setattr(type(fs._tree), "entries", list_and_add)
        fs.mv(f"{root}/{source}", f"{root}/out/")
    assert contents() == {"in/late.csv": "late", "out/a.csv": "in/a.csv", "out/b.csv": "out/b.csv"}


def test_lists_must_have_one_length(fs, root, tree):
    tree("a", "b")
    with pytest.raises(ValueError, match="2 sources and 1 targets"):
        fs.mv(below(root, ["a", "b"]), below(root, ["c"]))
