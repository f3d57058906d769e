"""A change feed on the root. After each step, every user replays its new events; Linux decides what that user may list."""

import errno
import json
import os
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from ..checks import Check, Result, Violation, check_verdict
from ..dice import Dice
from ..interfaces.base import Interface
from ..interfaces.command_line import CommandLine
from ..steps import Operation, Step
from ..tree import Tree, is_directory, is_within, join, scan_local
from ..trial import Trial
from ..users import ROOT, USERS, User
from .base import Command, Feature, as_root
from .feed_replay import Event, TreeCopy, UserView
from .path_watcher import PathWatcher
from .snapshots import CreateSnapshot, RotateSnapshot
from .writers import Writers


def sequence(cursor: str) -> int:
    return int(cursor.rpartition("-")[2])


def parse_event(root: str, fields: dict[str, Any]) -> Event:
    def relative(path: str) -> str:
        return path.removeprefix(root).removeprefix("/")

    return Event(
        kind=fields["event"],
        path=relative(fields["path"]),
        old_path=fields["old_path"] and relative(fields["old_path"]),
        is_directory=fields["type"] == "directory",
        is_tree=fields["tree"],
        is_writing=fields["writing"],
        replaces=fields["replaces"],
        inode=fields["ino"],
        size=fields["size"] if fields["type"] == "file" else 0,
        rights=(fields["mode"], fields["uid"], fields["gid"]),
        cursor=fields["cursor"],
    )


def read_with_python(trial: Trial, user: User, cursor: str) -> list[Event]:
    fs = trial.world.file_system(user, trial.world.relay("python"))
    return [parse_event(trial.root, fields) for fields in fs.watch(trial.root, cursor, timeout=0)]


def read_with_command(trial: Trial, user: User, start: str, path: str = "") -> list[Event]:
    output = CommandLine(trial.world, trial.root, user).run("fs", "watch", "--json", "--once", start, "/" + join(trial.root[1:], path))
    events = []
    for line in map(json.loads, output.splitlines()):
        paths = {key: os.fsdecode(bytes.fromhex(line[f"{key}_hex"])) for key in ("path", "old_path") if f"{key}_hex" in line}
        attributes = {"type": line["kind"], "ino": line["inode"], "size": line["length"], "mode": int(line["mode"], 8)}
        events.append(parse_event(trial.root, line | paths | attributes))
    return events


def view_of(user: User, tree: Tree, reference: Path) -> UserView:
    closed = set()
    with user.acting():
        for path in filter(partial(is_directory, tree), tree):
            try:
                # The dot also requires search permission.
                os.listdir(f"{reference}/{path}/.")
            except PermissionError:
                closed.add(path)
    return UserView(tree, closed)


@dataclass(frozen=True)
class Checkpoint:
    """The tree at a position of the feed."""

    cursor: str
    views: dict[User, UserView]


@dataclass(frozen=True)
class EnableFeed(Command):
    def arguments(self, root: str) -> list[str]:
        return ["fs", "feed", "enable", root]


@dataclass(frozen=True)
class ReplayFeed(Operation):
    """Replays the output of `fs watch` onto a snapshot, or without a name onto the first listing."""

    method = "run"
    weight = 2
    snapshot: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return Step(dice.choice(list(USERS)), "cli", cls(dice.choice(dice.trial.feature(Feeds).bases() or [""])))

    def applies(self, trial: Trial, client: Interface) -> bool:
        return self.snapshot in trial.feature(Feeds).bases()

    def perform(self, trial: Trial, step: Step) -> Result:
        feeds = trial.feature(Feeds)
        user = USERS[step.user]
        if self.snapshot:
            copy = trial.reference.snapshots / self.snapshot
            base = view_of(user, scan_local(copy), copy)
            start = f"--from-snapshot={self.snapshot}"
        else:
            base = feeds.first.views[user]
            start = f"--cursor={feeds.first.cursor}"
        events = feeds.replay(user, base, partial(read_with_command, trial, user, start))
        seen = feeds.events[user]
        if events is not None and events != (seen[len(seen) - len(events) :] if self.snapshot else seen):
            raise Violation(Check.FEED, f"the command prints {events}, and Python has returned {seen}")
        return Result()


@dataclass(frozen=True)
class FollowPath(Operation):
    """Starts a reader of a path, or continues it from its cursor file."""

    method = "run"
    weight = 2
    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        followed = list(dice.trial.feature(Feeds).watchers)
        return as_root(cls(dice.choice(followed) if followed and dice.chance(0.6) else dice.choice((dice.new_path(), dice.directory()))))

    def applies(self, trial: Trial, client: Interface) -> bool:
        is_blocked = any(entry.size is not None and is_within(self.path, path) for path, entry in trial.tree.items())
        return trial.feature(Feeds).first is not None and not is_blocked

    def perform(self, trial: Trial, step: Step) -> Result:
        watchers = trial.feature(Feeds).watchers
        present = trial.observe()
        watcher = watchers.setdefault(self.path, PathWatcher(self.path, trial.reference.directory / f"cursor-{len(watchers)}", present))
        events = trial.require("the reader", partial(read_with_command, trial, ROOT, f"--cursor-file={watcher.cursor_file}", self.path)).value
        watcher.check(events, present, set(trial.feature(Writers).growing_paths(trial.tree)))
        return Result()


@dataclass(frozen=True)
class KillLeader(Operation):
    method = "run"
    weight = 0.5

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls())

    def applies(self, trial: Trial, client: Interface) -> bool:
        # The only HDFS gateway would end too, and the short logins would expire.
        return not trial.world.hdfs_in_namenode and not trial.world.logins

    def perform(self, trial: Trial, step: Step) -> Result:
        return trial.require("the restart", trial.world.restart_namenode)


class Feeds(Feature):
    setup = (as_root(EnableFeed()),)
    operations = (ReplayFeed, FollowPath, KillLeader)
    frequency = 0.4

    def __init__(self, trial: Trial) -> None:
        super().__init__(trial)
        self.first: Checkpoint | None = None
        self.events: dict[User, list[Event]] = {user: [] for user in USERS.values()}
        self.watchers: dict[str, PathWatcher] = {}
        self._present: Checkpoint | None = None
        # A user stays behind while it cannot list the root.
        self._positions: dict[User, Checkpoint] = {}
        self._snapshots: set[str] = set()

    def bases(self) -> list[str]:
        """Returns the values for `ReplayFeed`."""
        return ["", *sorted(name for name in self._snapshots if (self.trial.reference.snapshots / name).exists())] if self.first else []

    def replay(self, user: User, base: UserView, read: Callable[[], list[Event]]) -> list[Event] | None:
        """Checks that events lead to the tree after the last step. Returns them, or None if the user may not read the feed."""
        present = self._present.views[user]
        result = self.trial.call(read)
        check_verdict(result, Result(error=OSError(errno.EACCES, "the root cannot be listed")) if "" in present.closed else Result())
        if result.error:
            return None
        events = [event for event in result.value if sequence(event.cursor) <= sequence(self._present.cursor)]
        copy = TreeCopy(user, base)
        for event in events:
            copy.apply(event)
        latest = {event.inode: event for event in self.events[ROOT] + (events if user == ROOT else [])}
        copy.check_equals(present, {inode for inode, event in latest.items() if event.is_writing})
        return events

    def record(self, step: Step, result: Result, before: Tree) -> None:
        if isinstance(step.operation, EnableFeed) and not self.first:
            self.first = self._checkpoint()
            self._positions = dict.fromkeys(USERS.values(), self.first)
        if not self.first:
            return
        if isinstance(step.operation, CreateSnapshot | RotateSnapshot) and not result.error:
            self._snapshots.add(step.operation.name)
        self._present = self._checkpoint()
        # Root is first, so its events have all leases.
        for user, position in self._positions.items():
            events = self.replay(user, position.views[user], partial(read_with_python, self.trial, user, position.cursor))
            if events is not None:
                self.events[user] += events
                self._positions[user] = self._present

    def closing_steps(self, dice: Dice) -> list[Step]:
        replays = [Step(user, "cli", ReplayFeed(dice.choice(self.bases()))) for user in USERS if self.first]
        return replays + [as_root(FollowPath(path)) for path in self.watchers]

    def _checkpoint(self) -> Checkpoint:
        def head() -> str:
            return str(self.trial.require("reading the feed", lambda: self.trial.world.observer.watch(self.trial.root).cursor).value)

        # Open writers and the tasks of the leader commit at times of their own.
        while True:
            cursor = head()
            tree = self.trial.observe()
            if head() == cursor:
                return Checkpoint(cursor, {user: view_of(user, tree, self.trial.reference.root) for user in USERS.values()})

    def close(self) -> None:
        if self.first:
            self.trial.world.observer.disable_feed(self.trial.root)
