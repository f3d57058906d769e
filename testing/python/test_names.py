"""Patterns, links and URLs select exactly what they name."""

import asyncio
import errno
import os
import tomllib

import fsspec
import pytest
from fsspec.implementations.local import LocalFileSystem

BRACKETS = ["run[1]/a", "run1/a", "run1/b"]


def test_existing_name_is_not_a_pattern(fs, root, tree, tmp_path):
    contents = tree(*BRACKETS)
    name = f"{root}/run[1]"
    assert fs.cat(f"{name}/a") == b"run[1]/a"
    assert fs.glob(f"{name}/*") == [f"{name}/a"]
    with pytest.raises(FileNotFoundError):
        fs.rm(f"{name}/b")
    fs.get(name, f"{tmp_path}/run[1]", recursive=True)
    (tmp_path / "run1").mkdir()
    fs.put(f"{tmp_path}/run[1]", f"{root}/put", recursive=True)
    fs.copy(name, f"{root}/copied", recursive=True)
    fs.mv(name, f"{root}/runs[1]")
    assert fs.cat(f"{root}/runs[1]/a") == b"run[1]/a"
    fs.rm([f"{root}/runs[1]"], recursive=True)
    assert contents() == {"copied/a": "run[1]/a", "put/a": "run[1]/a", "run1/a": "run1/a", "run1/b": "run1/b"}


def test_file_named_star_is_listed_with_the_others_and_removed_alone(fs, root, tree):
    contents = tree("*", "a")
    assert fs.glob(f"{root}/*") == [f"{root}/*", f"{root}/a"]
    fs.rm(f"{root}/*")
    assert contents() == {"a": "a"}


def test_glob_and_find_agree_with_local_files(fs, root, tree, tmp_path):
    tree("a.csv", ".hidden", "x/a.csv", "x/y/a.csv", "x/y/b.txt", "xx/z/a.csv")
    fs.get(f"{root}/", str(tmp_path), recursive=True)
    patterns = ["*", "*/", "?/*", "*/y/a.csv", "*/*/*.csv", "**", "**/", "x/**", "**/a.csv", "x*/**/*.csv", "[!x]*", "none/*", "a.csv/*", "x"]
    for method, names in [("glob", patterns), ("find", ["", "x", "a.csv", "none"])]:
        for name in names:
            for maxdepth in [None, 1, 2]:
                expected = getattr(LocalFileSystem(), method)(f"{tmp_path}/{name}", maxdepth)
                assert getattr(fs, method)(f"{root}/{name}", maxdepth) == [path.replace(str(tmp_path), root) for path in expected], (name, maxdepth)


def test_only_directories_that_can_match_are_listed(fs, root, tree, stranger):
    tree("2026-01/a.csv", "private/b.csv")
    fs.chmod(f"{root}/private", 0o700)
    pattern, expected = f"{root}/2026-*/*.csv", [f"{root}/2026-01/a.csv"]
    assert stranger.glob(pattern) == asyncio.run(stranger._glob(pattern)) == list(stranger.cat(pattern)) == expected
    for call in [stranger.find, stranger.du, lambda path: list(stranger.walk(path)), lambda path: stranger.glob(f"{path}/*/*")]:
        with pytest.raises(PermissionError):
            call(root)
    assert stranger.find(root, on_error="omit") == expected
    assert [files for _, _, files in stranger.walk(root, on_error="omit")] == [[], ["a.csv"]]


@pytest.mark.parametrize("name", ["scratch/*", "scratch/input", "scratch/input/", "scratch/**", "scratch"])
def test_removal_with_a_depth_does_not_follow_links(fs, root, tree, link, name):
    tree("data/part", "scratch/result")
    link("../data", "scratch/input")
    fs.rm(f"{root}/{name}", recursive=True, maxdepth=3)
    assert (fs.exists(f"{root}/data/part"), fs.lexists(f"{root}/scratch/input")) == (True, False)


def test_removal_takes_only_what_it_names(fs, root, tree):
    contents = tree("file", "directory/file")
    fs.rm([])
    fs.rm(f"{root}/*/", recursive=True)
    with pytest.raises(OSError):
        fs.rm("", recursive=True, maxdepth=9)
    assert contents() == {"file": "file"}


def test_copies_contain_the_directory_behind_a_link(fs, root, tree, link, tmp_path):
    tree("model/v3/weights")
    link("v3", "model/latest")
    fs.copy(f"{root}/model", f"{root}/copied", recursive=True)
    fs.get(f"{root}/model", f"{tmp_path}/model", recursive=True)
    os.symlink("latest", tmp_path / "model/local")
    fs.put(tmp_path / "model", f"{root}/put", recursive=True)
    assert fs.cat(f"{root}/copied/latest/weights") == fs.cat(f"{root}/put/local/weights") == b"model/v3/weights"


def test_cycle_of_links_is_refused_before_anything_is_copied(fs, root, tree, link):
    tree("model/weights")
    link(".", "model/self")
    with pytest.raises(OSError) as failure:
        fs.copy(f"{root}/model", f"{root}/copied", recursive=True)
    assert (failure.value.errno, fs.exists(f"{root}/copied")) == (errno.ELOOP, False)


def test_dangling_link_exists_and_has_no_size(fs, root, tree, link):
    tree("file")
    link("none", "dangling")
    assert (fs.lexists(f"{root}/dangling"), fs.exists(f"{root}/dangling"), fs.du(root)) == (True, False, 4)


def test_copies_keep_the_shape_of_trees(fs, root, tree):
    contents = tree("x/sub/part", "y/part")
    before = contents()
    fs.copy([f"{root}/x", f"{root}/y"], f"{root}/both", recursive=True)
    fs.copy([f"{root}/y"], [f"{root}/paired"], recursive=True)
    fs.copy(f"{root}/x", f"{root}/limited", recursive=True, maxdepth=2)
    assert contents() == before | {"both/x/sub/part": "x/sub/part", "both/y/part": "y/part", "paired/part": "y/part", "limited/sub/part": "x/sub/part"}
    assert fs.cat(f"{root}/x", recursive=True) == {f"{root}/x/sub/part": b"x/sub/part"}


def test_copies_that_would_overwrite_each_other_are_refused(fs, root, tree, tmp_path):
    contents = tree("x/part", "y/part")
    x, y = f"{root}/x/part", f"{root}/y/part"
    for call in [lambda: fs.copy([x, y], f"{root}/flat"), lambda: fs.copy([x, y], [y, x]), lambda: fs.get([x, y], str(tmp_path))]:
        with pytest.raises(OSError) as failure:
            call()
        assert failure.value.errno == errno.EINVAL
    assert (contents(), os.listdir(tmp_path)) == ({"x/part": "x/part", "y/part": "y/part"}, [])


def test_url_of_another_cluster_is_refused(cluster, fs, root, tree, tmp_path):
    contents = tree("a")
    port = int(tomllib.loads((cluster.root / "client.toml").read_text())["namenodes"][0].rpartition(":")[2])
    own, other = f"ashlar://localhost:{port}{root}/a", f"ashlar://127.0.0.1:{port + 1}{root}/a"
    assert fs.cat(own) == b"a"
    calls = [fs.rm, fs.rm_file, fs.cat, fs.exists, fs.glob, fs.find, fs.mkdir, fs.touch, fs.open, lambda url: fs.open(url, "w")]
    calls += [lambda url: fs.rm([own, url]), lambda url: fs.mv(own, url), lambda url: fs.copy([url], [own]), lambda url: fs.get(url, str(tmp_path))]
    calls += [lambda url: fs.put(__file__, url), lambda url: fs.pipe(url, b""), lambda url: asyncio.run(fs.open_async(url, "wb"))]
    for call in calls:
        with pytest.raises(ValueError, match="names the cluster"):
            call(other)
    assert contents() == {"a": "a"}


def test_url_with_two_slashes_needs_an_existing_directory(fs, root, tree):
    tree("a")
    with fsspec.open(f"ashlar:/{root}/a") as file:
        assert file.read() == fs.cat(f"ashlar:/{root}/a") == b"a"
    for call in [lambda url: fsspec.open(url, "wb"), fs.touch]:
        with pytest.raises(ValueError, match="is not HOST:PORT"):
            call("ashlar://nn1/a")
