"""Change feeds."""

import asyncio
import errno
import os
import pickle
import signal
import time

import pytest


@pytest.fixture
def feed(fs, root):
    fs.enable_feed(root)
    return root


def names(events):
    return [os.path.basename(event["path"]) for event in events]


def test_events_describe_the_changes_after_the_call(fs, feed):
    fs.mkdir(f"{feed}/earlier")
    events = fs.watch(f"ashlar://{feed}/", timeout=0)
    first = f"{feed}/a\udcff\n"
    second = f"{feed}/é\udcfe"
    fs.pipe_file(first, b"abc")
    fs.mv_file(first, second)
    with fs.open(second, "ab") as file:
        file.write(b"de")
    fs.chmod(second, 0o600)
    info = fs.info(second)
    fs.rm_file(second)
    seen = list(events)
    assert [(event["event"], event["old_path"], event["path"], event["changed"], event["writing"]) for event in seen] == [
        ("created", None, first, [], False),
        ("renamed", first, second, [], False),
        ("attributes", None, second, ["lease"], True),
        ("written", None, second, ["lease"], False),
        ("attributes", None, second, ["mode"], False),
        ("removed", None, second, [], False),
    ]
    for key in ("type", "size", "mode", "uid", "gid", "mtime", "ino"):
        assert seen[-1][key] == info[key]


def test_reader_begins_at_each_kind_of_position(cluster, fs, feed):
    cluster.run("fs", "snapshot", "allow", feed)
    fs.mkdir(f"{feed}/a")
    fs.create_snapshot(feed, "s")
    fs.mkdir(f"{feed}/b")
    fs.mkdir(f"{feed}/c")
    assert names(fs.watch(feed, from_snapshot="s", timeout=0)) == ["b", "c"]
    events = fs.watch(feed, from_oldest=True, timeout=0)
    for rest in ("abc", "bc", "c"):
        assert names(fs.watch(feed, events.cursor, from_oldest=True, timeout=0)) == list(rest)
        assert names(pickle.loads(pickle.dumps(events))) == list(rest)
        assert next(events)["cursor"] == events.cursor


def test_reader_passes_pages_of_other_directories(fs, feed):
    busy = "/".join([feed, *["d" * 250] * 15])
    fs.makedirs(busy)
    fs.mkdir(f"{feed}/quiet")
    quiet = fs.watch(f"{feed}/quiet", timeout=0)
    everything = fs.watch(feed, timeout=0)
    # A page has at most 512 KiB.
    fs.pipe({f"{busy}/{number}": b"" for number in range(160)})
    fs.mkdir(f"{feed}/quiet/a")
    fs.mkdir(f"{feed}/last")
    assert (names(quiet), len(list(everything))) == (["a"], 162)
    assert quiet.cursor == everything.cursor


def test_iteration_continues_after_a_timeout(fs, feed):
    events = fs.watch(feed, timeout=0.7)
    start = time.monotonic()
    assert list(events) == []
    assert time.monotonic() - start >= 0.7
    fs.mkdir(f"{feed}/a")
    assert names([next(events)]) == ["a"]


def test_iteration_continues_after_ctrl_c(fs, feed):
    events = fs.watch(feed, timeout=120)
    previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.2)
            next(events)
    finally:
        signal.signal(signal.SIGALRM, previous)
    fs.mkdir(f"{feed}/a")
    assert names([next(events)]) == ["a"]


def test_coroutine_waits_without_blocking_its_loop(fs, feed):
    async def follow():
        events = await fs._watch(feed, timeout=120)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(events), 0.05)
        event, _ = await asyncio.gather(anext(events), fs._mkdir(f"{feed}/a"))
        assert [event] == [stored async for stored in await fs._watch(feed, from_oldest=True, timeout=0)]

    asyncio.run(follow())


def test_feed_is_listed_until_it_is_disabled_and_its_cursors_expire(fs, feed):
    def listed():
        return [(found["events"], found["max_age"], found["max_size"]) for found in fs.feeds() if found["path"] == feed]

    events = fs.watch(feed, timeout=0)
    fs.mkdir(f"{feed}/a")
    fs.enable_feed(feed, max_age=3600)
    fs.enable_feed(feed, max_size=8192)
    assert listed() == [(1, 3600, 8192)]
    fs.disable_feed(feed)
    assert listed() == []
    with pytest.raises(OSError, match="no change feed"):
        fs.watch(feed)
    fs.enable_feed(feed)
    for _ in range(2):
        with pytest.raises(OSError) as failure:
            next(events)
        assert failure.value.errno == errno.ESTALE


def test_stranger_sees_no_private_names_and_cannot_end_the_feed(fs, feed, stranger):
    fs.mkdir(f"{feed}/private")
    fs.chmod(f"{feed}/private", 0o700)
    fs.mkdir(f"{feed}/private/secret")
    assert names(stranger.watch(feed, from_oldest=True, timeout=0)) == ["private", "private"]
    with pytest.raises(PermissionError):
        stranger.watch(f"{feed}/private")
    with pytest.raises(PermissionError):
        stranger.disable_feed(feed)


def test_invalid_arguments_are_refused(fs, feed):
    for arguments in ({"cursor": ""}, {"cursor": "é-1-2"}, {"timeout": -1}, {"timeout": float("nan")}, {"from_oldest": True, "from_snapshot": "s"}):
        with pytest.raises(ValueError, match=next(iter(arguments))):
            fs.watch(feed, **arguments)
    with pytest.raises(ValueError, match="max_age"):
        fs.enable_feed(feed, max_age=-1)
    with pytest.raises(OSError, match="too short"):
        fs.enable_feed(feed, max_size=1)
