"""Threads, signals, pickle and fork."""

import errno
import json
import multiprocessing
import os
import pickle
import signal
import subprocess
import sys

import pytest

MIB = 1 << 20


def read_rest(fs, file):
    return fs.cat([file.path])[file.path][:3], file.read()


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_workers_use_pickled_objects(fs, root, method):
    fs.pipe(f"{root}/a", data := os.urandom(MIB))
    with fs.open(f"{root}/a") as file, multiprocessing.get_context(method).Pool(2) as pool:
        file.read(10)
        assert pool.starmap_async(read_rest, [(fs, file)] * 4).get(120) == [(data[:3], data[10:])] * 4


def test_child_uses_inherited_objects_and_leaves_the_parent_intact(fs, root):
    fs.pipe(f"{root}/a", data := os.urandom(4 * MIB))
    with fs.open(f"{root}/a") as reader, fs.open(f"{root}/b", "wb") as writer:
        for _ in range(8):
            reader.read(MIB // 8)
        writer.write(data)

        def child():
            assert read_rest(fs, reader) == (data[:3], data[MIB:])
            fs.pipe(f"{root}/child", data)
            with pytest.raises(OSError, match="parent process"):
                writer.write(b"x")
            writer.close()

        process = multiprocessing.get_context("fork").Process(target=child, daemon=True)
        process.start()
        process.join(120)
        assert (process.exitcode, fs.exists(f"{root}/b"), reader.read()) == (0, False, data[MIB:])
        writer.write(b"end")
    assert (fs.cat(f"{root}/b"), fs.cat(f"{root}/child")) == (data + b"end", data)


def test_pickled_reader_notices_a_replaced_file(fs, root):
    fs.pipe(f"{root}/a", b"old")
    pickled = pickle.dumps(fs.open(f"{root}/a"))
    fs.pipe(f"{root}/a", b"new")
    with pytest.raises(OSError) as failure:
        pickle.loads(pickled).read()
    assert failure.value.errno == errno.ESTALE


# The thread interrupts the call once it has connected, which it can do only if the call has released the GIL.
INTERRUPTED = """
import os, signal, socket, threading, ashlar
silent = socket.create_server(("127.0.0.1", 0))
fs = ashlar.AshlarFileSystem(cluster="127.0.0.1:%d" % silent.getsockname()[1], timeout=3600)
signal.signal(signal.SIGINT, signal.default_int_handler)
threading.Thread(target=lambda: (silent.accept(), os.kill(os.getpid(), signal.SIGINT))).start()
"""


@pytest.mark.parametrize("call", ["fs.info('/a')", "fs.open('/a')", "fs.cat(['/a', '/b'])"])
def test_ctrl_c_interrupts_a_waiting_call(call):
    done = subprocess.run([sys.executable, "-c", INTERRUPTED + call], check=False, capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stderr.splitlines()[-1]) == (-signal.SIGINT, "KeyboardInterrupt")


def test_interrupted_write_is_never_completed(cluster, fs, root):
    file = fs.open(f"{root}/a", "wb")
    file.write(bytes(2 * MIB))
    previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
    cluster.processes["dn1"].send_signal(signal.SIGSTOP)
    try:
        with pytest.raises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.5)
            file.write(bytes(1024 * MIB))
    finally:
        cluster.processes["dn1"].send_signal(signal.SIGCONT)
        signal.signal(signal.SIGALRM, previous)
    with pytest.raises(OSError, match="interrupted"):
        file.close()
    assert not fs.exists(f"{root}/a")


def test_session_ends_with_the_program(cluster, root):
    def sessions():
        return {session["session"] for session in json.loads(cluster.run("admin", "session", "ls", "--json"))}

    before = sessions()
    subprocess.run([sys.executable, "-c", f"import fsspec; fsspec.filesystem('ashlar').pipe('{root}/a', bytes(1 << 20))"], check=True)
    assert sessions() <= before
