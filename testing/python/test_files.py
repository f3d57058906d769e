"""File objects."""

import io
import random

import fsspec
import numpy
import pytest
from harness.seeds import seed

MIB = 1 << 20


def test_random_reads_match_a_local_file(fs, root):
    dice = random.Random(seed(1))
    model = io.BytesIO(dice.randbytes(20 * MIB))
    with fs.open(f"{root}/a", "wb") as file:
        while data := model.read(dice.choice([1, 5000, 700_000, 9 * MIB])):
            assert (file.write(data), file.tell()) == (len(data), model.tell())
    with fs.open(f"{root}/a") as file:
        for _ in range(60):
            offset, length = dice.randrange(21 * MIB), dice.choice([0, 1, 40_000, 300_000, 2 * MIB])
            assert file.seek(offset) == model.seek(offset)
            for _ in range(dice.choice([1, 12])):
                buffer = bytearray(length)
                assert buffer[: file.readinto(buffer)] == model.read(length)
        assert file.seek(-MIB, 2) == model.seek(-MIB, 2)
        assert (file.readline(), file.read(1 << 60), file.read()) == (model.readline(), model.read(), b"")


def test_arrays_are_buffers(fs, root):
    array = numpy.arange(1_000_000.0).reshape(1000, 1000)
    with fs.open(f"{root}/a", "wb") as file:
        file.write(array)
        file.write(array.T)
    with fs.open(f"{root}/a") as file:
        file.readinto(target := numpy.empty((2, 1000, 1000)))
    assert (target == [array, array.T]).all()


def test_new_file_appears_only_when_it_is_complete(fs, root):
    fs.pipe(f"{root}/a", b"old")
    with pytest.raises(ZeroDivisionError), fs.open(f"{root}/a", "wb") as file:
        file.write(bytes(3 * MIB))
        file.flush()
        assert fs.cat(root + "/*") == {f"{root}/a": b"old"}
        raise ZeroDivisionError
    assert fs.cat(root + "/*") == {f"{root}/a": b"old"}


def test_only_one_exclusive_creation_succeeds(fs, root):
    first, second = fs.open(f"{root}/a", "xb"), fs.open(f"{root}/a", "xb")
    first.close()
    with pytest.raises(FileExistsError):
        second.close()


def test_append_is_visible_after_a_flush(fs, root):
    with fs.open(f"{root}/log", "a") as file:
        file.write("one\n")
    with fs.open(f"{root}/log", "ab") as file:
        assert file.tell() == 4
        file.write(b"two\n")
        file.flush()
        assert fs.cat(f"{root}/log") == b"one\ntwo\n"
        with pytest.raises(OSError):
            fs.open(f"{root}/log", "ab")


def test_synced_append_survives_a_restart(cluster, fs, root):
    file = fs.open(f"{root}/log", "ab")
    file.write(b"synced")
    file.sync()
    cluster.kill("nn1", "dn1")
    cluster.start()
    assert fs.cat(f"{root}/log") == b"synced"
    file.discard()


def test_transaction_defers_its_files(fs, root):
    with fs.transaction:
        with fs.open(f"{root}/a", "wb") as file:
            file.write(b"data")
        assert not fs.exists(f"{root}/a")
    with pytest.raises(ZeroDivisionError), fs.transaction:
        fs.open(f"{root}/b", "wb").close()
        raise ZeroDivisionError
    assert fs.cat(root + "/?") == {f"{root}/a": b"data"}


def test_large_local_file_is_copied_both_ways(fs, root, tmp_path):
    (tmp_path / "a").write_bytes(data := random.Random(2).randbytes(17 * MIB))
    fs.put(str(tmp_path / "a"), f"{root}/a")
    fs.get(f"{root}/a", str(tmp_path / "b"))
    assert (tmp_path / "b").read_bytes() == data


def test_file_is_downloaded_to_new_directories_and_file_objects(fs, root, tmp_path):
    fs.pipe(f"{root}/a", b"data")
    fs.get_file(f"{root}/a", tmp_path / "new/a")
    fs.get_file(f"{root}/a", first := io.BytesIO())
    fs.get_file(f"{root}/a", outfile=(second := io.BytesIO()))
    assert (tmp_path / "new/a").read_bytes() == first.getvalue() == second.getvalue() == b"data"


def test_copy_of_an_open_file_has_its_visible_part(fs, root):
    with fs.open(f"{root}/logs/today", "ab") as log:
        log.write(data := random.Random(3).randbytes(300_000))
        log.sync()
        log.write(b"later")
        fs.copy(f"{root}/logs", f"{root}/backup", recursive=True)
        fs.copy(f"{root}/logs/", f"{root}/logs", recursive=True)
    assert (fs.cat(f"{root}/backup/today"), fs.cat(f"{root}/logs/today")) == (data, data + b"later")


def test_block_cache_keeps_one_content(fs, root, tmp_path):
    fs.pipe(f"{root}/a", data := random.Random(4).randbytes(300_000))
    cached = fsspec.filesystem("blockcache", target_protocol="ashlar", cache_storage=str(tmp_path))
    with cached.open(f"{root}/a", block_size=65536) as file:
        start = file.read(10)
        fs.pipe(f"{root}/a", bytes(300_000))
        assert start + file.read() == data
    fs.rm(f"{root}/a")
    with fsspec.open(f"blockcache::ashlar://{root}/a", blockcache={"cache_storage": str(tmp_path)}) as file:
        assert file.read() == data


@pytest.mark.parametrize("cache", ["blockcache", "filecache", "simplecache"])
def test_caches_write_and_read(fs, root, tmp_path, cache):
    fs.pipe(f"{root}/a", b"old")
    options = {"urlpath": f"{cache}::ashlar://{root}/a", cache: {"cache_storage": str(tmp_path)}}
    with fsspec.open(mode="w", **options) as file:
        file.write("new")
    with fsspec.open(**options) as file:
        assert file.read() == fs.cat(f"{root}/a") == b"new"
