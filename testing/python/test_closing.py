"""The ends of a written file: errors, finalizers, the exit of the program, threads and transactions."""

import asyncio
import errno
import gc
import io
import json
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import fsspec
import pytest
from ashlar import AshlarFileSystem

pytestmark = pytest.mark.filterwarnings("error")

# The mode and the compression.
FORMS = [("b", None), ("t", None), ("b", "gzip"), ("t", "gzip"), ("b", "zip")]


def content(form, text):
    return text.encode() if form == "b" else text


def read(fs, path, compression):
    with fs.open(path, "rt", compression=compression) as file:
        return file.read()


@pytest.mark.parametrize("compression", ["gzip", "bz2", "xz", "zip"])
@pytest.mark.parametrize("form", "bt")
def test_compressed_file_reports_the_error_of_its_close(cluster, fs, root, form, compression):
    cluster.run("fs", "quota", "--space=1KiB", root)
    with pytest.raises(OSError) as failure, fs.open(f"{root}/a", f"w{form}", compression=compression) as file:
        file.write(content(form, os.urandom(20_000).hex()))
    assert failure.value.errno == errno.EDQUOT


@pytest.mark.parametrize(("form", "compression"), FORMS)
def test_explicit_close_replaces_a_file(fs, root, form, compression):
    fs.pipe(f"{root}/a", b"old")
    with fs.open(f"{root}/a", f"w{form}", compression=compression) as file:
        file.write(content(form, "new"))
    assert read(fs, f"{root}/a", compression) == "new"


@pytest.mark.parametrize("in_cycle", [False, True])
@pytest.mark.parametrize(("form", "compression"), FORMS)
def test_finalizer_completes_a_file_unless_a_close_is_required(root, form, compression, in_cycle):
    def write_and_drop(text, **options):
        holder = [AshlarFileSystem(skip_instance_cache=True, **options).open(f"{root}/a", f"w{form}", compression=compression)]
        holder[0].write(content(form, text))
        if in_cycle:
            holder.append(holder)
        del holder
        gc.collect()

    write_and_drop("first", require_close=True)
    with pytest.warns(RuntimeWarning, match=f"{root}/a .* only an explicit close"):
        write_and_drop("second", require_close=True)
    assert read(AshlarFileSystem(), f"{root}/a", compression) == "first"
    write_and_drop("third")
    assert read(AshlarFileSystem(), f"{root}/a", compression) == "third"


WRITERS = """
import asyncio, contextlib, fsspec, gc, json, sys
from concurrent.futures import ThreadPoolExecutor
fs, path, fails = fsspec.filesystem("ashlar"), sys.argv[1], sys.argv[2] == "True"

def fill(file):
    file.write("n")
    if fails:
        raise KeyboardInterrupt
    file.write("ew")

def save():
    fill(fs.open(path, "w"))

def save_bytes():
    file = fs.open(path, "wb")
    file.write(b"n")
    with contextlib.suppress(KeyError):
        {}["handled"]
    if fails:
        raise KeyboardInterrupt
    file.write(b"ew")

async def save_later():
    file = await fs.open_async(path, "wb")
    await file.write(b"n")
    if fails:
        raise ValueError
    await file.write(b"ew")
"""


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize(
    "program",
    [
        "save()",
        "save_bytes()",
        "try: save()\nexcept KeyboardInterrupt: pass",
        "try: save_bytes()\nexcept KeyboardInterrupt as error: pass",
        "try: save()\nexcept KeyboardInterrupt as error: kept = error",
        "file = fs.open(path, 'w'); fill(file)",
        "file = fs.open(path, 'w')\nwith contextlib.suppress(KeyboardInterrupt): fill(file)\ndel file",
        "with contextlib.suppress(KeyboardInterrupt): fill(fs.open(path, 'w'))",
        "future = ThreadPoolExecutor().submit(save_bytes); future.exception(); del future; gc.collect()",
        "with contextlib.suppress(ValueError): asyncio.run(save_later())",
    ],
)
def test_unclosed_file_replaces_the_old_one_unless_its_writer_fails(fs, root, program, fails):
    fs.pipe(f"{root}/a", b"old")
    done = subprocess.run([sys.executable, "-c", WRITERS + program, f"{root}/a", str(fails)], check=False, capture_output=True, text=True)
    assert (fs.cat(f"{root}/a"), "its writer was interrupted" in done.stderr) == (b"old" if fails else b"new", fails), done.stderr


def test_dump_to_a_file_without_a_name_works_as_in_0_3(fs, root):
    for value in (1, 2):
        json.dump(value, fs.open(f"{root}/a", "w"))
        assert fs.cat(f"{root}/a") == str(value).encode()
    with pytest.warns(RuntimeWarning, match="interrupted"), suppress(TypeError):
        json.dump([3, object()], fs.open(f"{root}/a", "w"))
    assert fs.cat(f"{root}/a") == b"2"


def test_finalizer_of_a_foreign_wrapper_leaves_the_decision_to_the_file(fs, root):
    fs.pipe(f"{root}/a", b"old")
    with pytest.warns(RuntimeWarning, match="only an explicit close"):
        fsspec.open(f"ashlar://{root}/a", "w", require_close=True).open().write("half")
    assert fs.cat(f"{root}/a") == b"old"
    with fs.open(f"{root}/a", "wb") as file:
        io.TextIOWrapper(file).write("new")
    assert fs.cat(f"{root}/a") == b"new"


def test_finalizer_reports_a_failure(cluster, fs, root):
    cluster.run("fs", "quota", "--space=1KiB", root)
    with pytest.warns(RuntimeWarning, match="quota"):
        fs.open(f"{root}/a", "wb").write(bytes(100_000))


UNCLOSED = """
import asyncio, fsspec, gzip, sys, threading
fs, root = fsspec.filesystem("ashlar"), sys.argv[1]
binary = [fs.open(f"{root}/log", "ab"), fs.open(f"{root}/new", "wb"), fs.open(f"{root}/old", "wb"), gzip.open(fs.open(f"{root}/own.gz", "wb"), "wb")]
text = [fs.open(f"{root}/text", "a"), fs.open(f"{root}/text.gz", "w", compression="gzip"), fsspec.open(f"ashlar://{root}/url", "w").open()]
for file in binary + text:
    file.write("data" if file in text else b"data")
asynchronous = asyncio.run(fs.open_async(f"{root}/async", "ab"))
asyncio.run(asynchronous.write(b"data"))

def write_half():
    with fs.open(f"{root}/half", "wb") as file, fs.open(f"{root}/half.txt", "w") as text:
        file.write(b"half")
        text.write("half")
        written.set()
        threading.Event().wait()

written = threading.Event()
threading.Thread(target=write_half, daemon=True).start()
written.wait()
"""


def test_exit_completes_files_whose_writers_have_ended(fs, root):
    fs.pipe({f"{root}/old": b"old", f"{root}/half.txt": b"old"})
    done = subprocess.run([sys.executable, "-c", UNCLOSED, root], check=True, capture_output=True, text=True)
    stored = {name.removeprefix(f"{root}/"): read(fs, name, "infer") for name in fs.find(root)}
    assert stored == dict.fromkeys(["log", "new", "old", "own.gz", "text", "text.gz", "url", "async"], "data") | {"half.txt": "old"}
    assert (done.stderr.count("RuntimeWarning: "), f"{root}/half.txt" in done.stderr, f"{root}/half " in done.stderr) == (2, True, True), done.stderr


@pytest.mark.parametrize(
    "open_file",
    [
        lambda fs, path: fs.open(path, "w"),
        lambda fs, path: fs.open(path, "wb", compression="gzip"),
        lambda fs, path: fsspec.open(f"ashlar://{path}", "w", compression="gzip"),
        lambda fs, path: closing(fs.open(path, "wb")),
    ],
)
def test_failed_block_of_a_wrapper_replaces_nothing(fs, root, open_file):
    fs.pipe(f"{root}/old", b"old")
    with pytest.warns(RuntimeWarning, match="discarded"), pytest.raises(ZeroDivisionError), open_file(fs, f"{root}/old"):
        raise ZeroDivisionError
    with pytest.raises(ZeroDivisionError), open_file(fs, f"{root}/new"):
        raise ZeroDivisionError
    assert (fs.cat(f"{root}/old"), fs.exists(f"{root}/new")) == (b"old", True)


def test_failed_block_of_a_url_discards_the_file(fs, root):
    with pytest.raises(ZeroDivisionError), fsspec.open(f"ashlar://{root}/a", "wb") as file:
        file.write(b"half")
        raise ZeroDivisionError
    assert fs.ls(root) == []


def test_deliberate_close_after_an_exception_replaces_the_file(fs, root):
    class Reporter:
        def __enter__(self):
            pass

        def __exit__(self, *details):
            with fsspec.open(f"ashlar://{root}/report", "wb") as report:
                report.write(b"new")

    fs.pipe({f"{root}/a": b"old", f"{root}/report": b"old"})
    file = fs.open(f"{root}/a", "wb")
    try:
        with Reporter():
            file.write(b"new")
            raise StopIteration
    except StopIteration:
        file.close()
    assert set(fs.cat(f"{root}/*").values()) == {b"new"}


def test_threads_share_a_file(fs, root):
    def write(letter):
        for number in range(2000):
            log.write(letter * 10)
            if number % 100 == 0:
                log.flush()

    with fs.open(f"{root}/log", "ab") as log, ThreadPoolExecutor() as pool:
        list(pool.map(write, [b"a", b"b", b"c"]))
    assert sorted(fs.cat(f"{root}/log")) == sorted(b"abc" * 20_000)


def test_transaction_belongs_to_its_thread(fs, root):
    with pytest.raises(ZeroDivisionError), fs.transaction:
        fs.write_text(f"{root}/own", "data")
        thread = threading.Thread(target=fs.write_text, args=[f"{root}/other", "data"])
        thread.start()
        thread.join()
        raise ZeroDivisionError
    assert fs.find(root) == [f"{root}/other"]


def test_transaction_commits_nested_blocks_and_open_wrappers(fs, root):
    fs.pipe(f"{root}/dropped", b"old")
    with fs.transaction:
        fs.open(f"{root}/dropped", "w").write("data")
        with fs.transaction:
            still_open = fs.open(f"{root}/open", "w")
            still_open.write("data")
        with pytest.raises(ZeroDivisionError), fs.transaction:
            fs.write_text(f"{root}/failed", "data")
            raise ZeroDivisionError
        assert not fs.exists(f"{root}/open")
    assert fs.cat(f"{root}/*") == {f"{root}/dropped": b"data", f"{root}/open": b"data"}


def test_asynchronous_append_is_like_a_blocking_one(fs, root):
    async def append():
        file = await AshlarFileSystem(skip_instance_cache=True).open_async(f"{root}/log", "ab")
        gc.collect()
        async with file:
            await asyncio.gather(file.write(b"one"), file.write(b"two"))
            await file.sync()
            assert await fs._cat_file(f"{root}/log") == b"onetwo"
            await file.write(b"three")
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        asyncio.run(append())
    assert fs.cat(f"{root}/log") == b"onetwothree"
