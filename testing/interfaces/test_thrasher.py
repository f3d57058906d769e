"""Each check of the thrasher fails when an interface is broken on purpose."""

import errno
import os
import threading
from collections import Counter
from dataclasses import replace

import pytest
from harness.webhook_server import WebhookRequest, key_of
from thrasher import trial
from thrasher.checks import Check
from thrasher.expected import Row, check_row
from thrasher.features import feeds, file_locks, notifications, revocations, scans
from thrasher.features.writers import align_links
from thrasher.interfaces import INTERFACES
from thrasher.interfaces.base import Reader
from thrasher.interfaces.command_line import CommandLine
from thrasher.interfaces.mount import CachingMount, DeferringMount, Mount
from thrasher.interfaces.python import Python
from thrasher.operations.names import Chmod
from thrasher.search import Focus, explore, replay, shrink
from thrasher.steps import Step, parse_steps
from thrasher.tree import Entry
from thrasher.users import MEMBER, ROOT
from thrasher.world import running_world

STEPS = parse_steps("""
    owner python Write(path='a', size=200000, fill=1)
    owner python Mkdir(path='d')
    owner python Write(path='d/b', size=100, fill=2)
    owner python Chmod(path='d/b', mode='600')
    stranger python Read(path='d/b')
    stranger python Append(path='a', size=1, fill=3)
    owner python List(path='')
    root python Usage(path='')
    owner python OpenReader(slot=0, path='a', size=10)
    owner python Write(path='a', size=200000, fill=4)
    owner python FinishReader(slot=0)
    owner python Move(source='d/*', target='')
""")


class LosesLastByte(Python):
    def write(self, path, data):
        super().write(path, data[:-1])


class RemovesOnFailure(Python):
    def append(self, path, data):
        self.world.observer.rm_file(self.absolute(path))
        raise PermissionError(errno.EACCES, "permission denied")


class DeletesWhatItMoves(Python):
    def move(self, source, target):
        self.remove(source)


class ReopensByName(Python):
    def open_reader(self, path):
        position = 0

        def read(size):
            nonlocal position
            data = self.read(path)[position : None if size < 0 else position + size]
            position += len(data)
            return data

        return Reader(read, lambda: None)


class ReadsAsRoot(Python):
    def read(self, path):
        return Python(self.world, self.root, ROOT).read(path)


class RefusesTheOwner(Python):
    def mkdir(self, path):
        raise PermissionError(errno.EACCES, "permission denied")


class HidesDirectories(Python):
    def listing(self, path):
        return {name: size for name, size in super().listing(path).items() if size is not None}


class IgnoresModes(Python):
    def chmod(self, path, mode):
        pass


class NamesNoCause(Python):
    def read(self, path):
        raise OSError(errno.EIO, "internal error")


class CountsOneMore(Python):
    def usage(self, path):
        return super().usage(path) + 1


@pytest.fixture(scope="module")
def world():
    with running_world(os.environ["ASHLAR"]) as world:
        yield world


def test_intact_interface_passes(world):
    assert replay(world, STEPS) is None


@pytest.mark.parametrize(
    ("broken", "check", "operation"),
    [
        (LosesLastByte, Check.CONSERVATION, "Write"),
        (RemovesOnFailure, Check.CONSERVATION, "Append"),
        (DeletesWhatItMoves, Check.CONSERVATION, "Move"),
        (ReopensByName, Check.ONE_VERSION, "FinishReader"),
        (ReadsAsRoot, Check.PERMISSIONS, "Read"),
        (RefusesTheOwner, Check.PERMISSIONS, "Mkdir"),
        (HidesDirectories, Check.AGREEMENT, "List"),
        (IgnoresModes, Check.AGREEMENT, "Chmod"),
        (NamesNoCause, Check.TERMINATION, "Read"),
        (CountsOneMore, Check.SPACE, "Usage"),
    ],
)
def test_break_violates_its_check(world, monkeypatch, broken, check, operation):
    monkeypatch.setitem(INTERFACES, "python", broken)
    failure = replay(world, STEPS)
    assert (failure.violation.check, type(failure.steps[-1].operation).__name__) == (check, operation)


def test_wrong_acl_violates_agreement(world, monkeypatch):
    grant = CommandLine.grant
    monkeypatch.setattr(CommandLine, "grant", lambda self, path, user, permissions: grant(self, path, MEMBER, permissions))
    failure = replay(world, STEPS[:1] + parse_steps("owner cli Grant(path='a', grantee='stranger', permissions='r--')"))
    assert "agreement: the ACLs of 'a'" in str(failure)


def test_removal_behind_a_link_violates_conservation(world, monkeypatch):
    steps = parse_steps("""
        owner python Write(path='d/a', size=100, fill=1)
        owner cli Symlink(path='l', target='d')
        owner python RemoveSymlink(path='l')
    """)
    assert replay(world, steps) is None
    monkeypatch.setattr(Python, "remove", lambda self, path: world.observer.rm_file(self.absolute(f"{path}/a")))
    assert "conservation: 'd/a' is missing" in str(replay(world, steps))


def test_locks_are_delegated_and_must_exclude(world, monkeypatch, tmp_path):
    steps = STEPS[:1] + parse_steps("root mount ContendLocks(path='a', rival='mount-fsync', seed=1)")
    assert replay(world, steps) is None
    assert world.feature_counts()["lock delegations"] > 0
    monkeypatch.setattr(file_locks, "RECALL_SECONDS", trial.DEADLINE_SECONDS)
    monkeypatch.setattr(DeferringMount, "open", lambda self, path, flags: os.open(tmp_path / path, flags | os.O_CREAT))
    assert "granted despite a conflict" in str(replay(world, steps))


def test_synced_records_open_a_journal(world):
    assert replay(world, STEPS[:1] + parse_steps("owner mount OpenJournaled(slot=0, path='a', size=1, fill=1)")) is None
    assert world.feature_counts()["journals"] > 0


def test_scan_reads_ahead_and_must_see_changes(world, monkeypatch):
    steps = list(scans.Scans.setup) + parse_steps("""
        owner mount Scan(limit=6)
        owner python Write(path='f1', size=20480, fill=11)
        owner mount Patch(path='f5', offset=0, size=100, fill=12)
        owner mount Scan(limit=100)
    """)
    assert replay(world, steps) is None
    assert world.feature_counts()["files opened ahead"] > 0
    first_contents = {}
    monkeypatch.setattr(scans, "STALE_SECONDS", 0)
    monkeypatch.setattr(CachingMount, "read", lambda self, path: first_contents.setdefault(path, Mount.read(self, path)))
    assert "one version: 'f1'" in str(replay(world, steps))


FEED_STEPS = parse_steps("""
    root cli EnableFeed()
    owner python Write(path='d/a', size=100, fill=1)
    owner python Chmod(path='d', mode='700')
    owner mount Patch(path='d/a', offset=0, size=10, fill=2)
    owner python Move(source='d/a', target='b')
    owner python Remove(path='b')
""")


@pytest.mark.parametrize(("kind", "step"), [("created", 1), ("attributes", 2), ("written", 3), ("renamed", 4), ("removed", 5)])
def test_lost_event_violates_feed(world, monkeypatch, kind, step):
    read = feeds.read_with_python
    monkeypatch.setattr(feeds, "read_with_python", lambda *arguments: [event for event in read(*arguments) if event.kind != kind])
    failure = replay(world, FEED_STEPS)
    assert (failure.violation.check, failure.steps[-1]) == (Check.FEED, FEED_STEPS[step])


def test_event_from_a_private_directory_violates_permissions(world, monkeypatch):
    read = feeds.read_with_python
    monkeypatch.setattr(feeds, "read_with_python", lambda trial, user, cursor: read(trial, ROOT, cursor))
    assert "permissions: the feed shows 'd/a', which member" in str(replay(world, FEED_STEPS))


NOTIFIED_STEPS = parse_steps("""
    owner s3 Subscribe(options=('--refused-to=/refused',))
    owner mount OpenWriter(slot=0, path='a', size=100, fill=1)
    root cli CatchUp()
    owner mount FinishWriter(slot=0, path='a', size=1, fill=2, is_dropped=False)
    root cli Mkdir(path='d')
    root cli Chmod(path='d', mode='700')
    root cli Write(path='d/a', size=5, fill=3)
    root cli CatchUp()
    root cli Chmod(path='d', mode='755')
""")


def changed(record, **fields):
    return record | {"s3": record["s3"] | {"object": record["s3"]["object"] | fields}}


# Each gives the records that a faulty cluster would send in place of one.
@pytest.mark.parametrize(
    ("forge", "violation"),
    [
        (lambda record: [record], None),
        (lambda record: [] if "ashlar" in record else [record], "feed: 'd/a' has the size 5, and in the shuffled copy None"),
        (lambda record: [changed(record, size=100), record] if key_of(record) == "a" else [record], "with which no writer has left it"),
        (lambda record: [record] * 2, "arrived 2 times after 0 disruptions"),
    ],
)
def test_faulty_notifications_violate_feed(world, monkeypatch, forge, violation):
    records = WebhookRequest.records.fget
    monkeypatch.setattr(WebhookRequest, "records", property(lambda request: [forged for record in records(request) for forged in forge(record)]))
    if violation:
        monkeypatch.setattr(notifications, "TIMEOUT", 5)
    failure = replay(world, NOTIFIED_STEPS)
    assert violation in str(failure) if violation else not failure


def test_notification_of_a_hidden_key_violates_permissions(world, monkeypatch):
    client_as = trial.Trial.client_as
    monkeypatch.setattr(trial.Trial, "client_as", lambda self, kind, step: client_as(self, kind, replace(step, user="root")))
    assert "permissions: a notification names 'd/a'" in str(replay(world, NOTIFIED_STEPS))


def test_reader_of_a_path_must_see_its_parent_appear(world, monkeypatch):
    steps = parse_steps("""
        root cli EnableFeed()
        root cli FollowPath(path='d/e')
        root cli Mkdir(path='new')
        root cli Mkdir(path='new/e')
        root cli Move(source='new', target='d')
        root cli FollowPath(path='d/e')
    """)
    assert replay(world, steps) is None
    monkeypatch.setattr(feeds, "read_with_command", lambda *arguments: [])
    assert "has no event for the change of 'd/e'" in str(replay(world, steps))


def test_feed_is_replayed_onto_a_snapshot_after_a_killed_leader(world, monkeypatch):
    steps = FEED_STEPS[:3] + parse_steps("""
        root cli AllowSnapshots()
        owner cli CreateSnapshot(name='s')
        owner mount Write(path='d/a\\udcff', size=100, fill=2)
        root cli KillLeader()
        owner mount Move(source='d/a\\udcff', target='b')
        owner cli ReplayFeed(snapshot='s')
        stranger cli ReplayFeed(snapshot='s')
        root cli ReplayFeed(snapshot='')
    """)
    read = feeds.read_with_command
    # Only the last step loses an event.
    monkeypatch.setattr(feeds, "read_with_command", lambda trial, user, start: read(trial, user, start)[: -1 if user == ROOT else None])
    failure = replay(world, steps)
    assert (failure.violation.check, failure.steps) == (Check.FEED, steps)


def test_namenode_serves_hdfs():
    steps = parse_steps("""
        owner hdfs Write(path='a', size=200000, fill=1)
        stranger hdfs Append(path='a', size=1, fill=2)
        member webhdfs Read(path='a')
    """)
    with running_world(os.environ["ASHLAR"], has_keys=True, hdfs_in_namenode=True) as world:
        assert replay(world, steps) is None
        assert "hdfs" not in world.processes


def test_logins_end_and_must_be_refused(monkeypatch):
    steps = parse_steps("""
        owner python OpenWriter(slot=0, path='a', size=200000, fill=1)
        owner s3 OpenWriter(slot=1, path='b', size=100, fill=2)
        owner cli EndLogins(event='admin-logout')
        owner cli EndLogins(event='disable')
        owner cli EndLogins(event='logout')
        owner cli EndLogins(event='expiry')
        owner python FinishWriter(slot=0, path='a', size=100, fill=3, is_dropped=False)
        owner s3 FinishWriter(slot=1, path='b', size=100, fill=4, is_dropped=False)
        owner old-cli Read(path='a')
        owner old-mount Read(path='a')
        owner cli-0.3 Read(path='a')
    """)
    with running_world(os.environ["ASHLAR"], has_sign_on=True) as world:
        assert replay(world, steps) is None
        monkeypatch.setattr(revocations.EndLogins, "end", lambda self, world, user: 0)
        monkeypatch.setattr(revocations, "BLOCKED_SECONDS", trial.DEADLINE_SECONDS)
        assert "revocation: cli has written" in str(replay(world, steps[2:3]))


def test_hung_call_violates_termination(world, monkeypatch):
    released = threading.Event()
    monkeypatch.setattr(Python, "mkdir", lambda self, path: released.wait())
    monkeypatch.setattr(trial, "DEADLINE_SECONDS", 0.1)
    failure = replay(world, parse_steps("owner python Mkdir(path='d')"))
    released.set()
    assert isinstance(failure.violation, trial.Hung)


def test_search_finds_and_shrinks_a_break(world, monkeypatch):
    monkeypatch.setitem(INTERFACES, "python", IgnoresModes)
    failures = (explore(world, seed, Focus(["python"], ["acls"]), Counter()) for seed in range(20))
    failure = shrink(world, next(filter(None, failures)))
    assert isinstance(failure.steps[-1].operation, Chmod)
    assert len(failure.steps) <= 4


def test_row_must_fail_as_it_states(world, monkeypatch):
    row = Row("sums are too high", Check.SPACE, step="Usage", detail="reports", after=["Mkdir"], witness=STEPS[:8])
    assert "no longer fails" in check_row(world, row)
    monkeypatch.setitem(INTERFACES, "python", CountsOneMore)
    assert check_row(world, row) is None
    assert "another way" in check_row(world, replace(row, after=["Copy"]))


def test_steps_survive_printing():
    step = Step.parse("root cli Move(source='a\\udcff b', target=\"it's\")")
    assert Step.parse(str(step)) == step
    with pytest.raises(ValueError, match="not an operation"):
        Step.parse("root cli exit()")


def test_links_of_a_growing_file_may_differ_only_by_new_bytes():
    seen = {"early": b"abc", "late": b"abcde", "shrunk": b"a", "wrong": b"abx"}
    tree = {name: Entry(content, 0o644, 0, 0, 1) for name, content in seen.items()}
    assert align_links(tree, list(tree), known=2) == 5
    assert {name: entry.content for name, entry in tree.items()} == seen | {"early": b"abcde"}
