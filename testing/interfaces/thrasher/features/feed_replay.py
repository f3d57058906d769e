"""Replays the events of a change feed onto a tree, as a consumer that keeps a copy would."""

from dataclasses import dataclass, replace

from ..checks import Check, Violation
from ..tree import Entry, Tree, is_within, parent
from ..users import ROOT, User


@dataclass(frozen=True)
class Event:
    """An event with paths relative to the root of the trial."""

    kind: str
    path: str
    old_path: str | None
    is_directory: bool
    is_tree: bool
    is_writing: bool
    replaces: bool
    inode: int
    size: int
    # The mode, the owner and the group.
    rights: tuple[int, int, int]
    cursor: str


@dataclass(frozen=True)
class UserView:
    """A tree, and the directories in it that one user cannot list."""

    tree: Tree
    closed: set[str]

    def visible(self) -> Tree:
        return {path: entry for path, entry in self.tree.items() if not is_below(path, self.closed)}


def is_below(path: str, directories: set[str]) -> bool:
    return any(path != directory and is_within(path, directory) for directory in directories)


@dataclass(frozen=True)
class CopiedEntry:
    """What a consumer knows of an entry."""

    # The listed entry, until an event reports a new content.
    listed: Entry | None = None
    last_event: Event | None = None
    is_closed: bool = False
    needs_listing: bool = False

    def matches(self, entry: Entry, is_writing: bool) -> bool:
        # The flushes of a lease holder have no events.
        if self.listed and not is_writing and (self.listed.content, self.listed.target) != (entry.content, entry.target):
            return False
        if not (event := self.last_event):
            return replace(self.listed, content=entry.content) == entry
        has_size = is_writing or entry.content is None or event.size == entry.size
        has_inode = entry.target is not None or event.inode == entry.inode
        return has_size and has_inode and event.rights == (entry.mode, entry.uid, entry.gid)


class TreeCopy:
    """The copy of one user. It lists a directory again only where the manual requires that."""

    def __init__(self, user: User, start: UserView) -> None:
        self.user = user
        self.entries = {path: CopiedEntry(entry, is_closed=path in start.closed) for path, entry in start.visible().items()}

    def apply(self, event: Event) -> None:
        self._check_event(event)
        if event.kind in ("written", "attributes"):
            known = self.entries.get(event.path, CopiedEntry())
            needs_listing = known.needs_listing or (event.is_directory and self.user != ROOT)
            self.entries[event.path] = CopiedEntry(None if event.kind == "written" else known.listed, event, needs_listing=needs_listing)
            if needs_listing:
                self.entries[event.path] = self._take(event.path)[""]
            return
        is_move = event.old_path is not None and not self._is_unlisted(event.old_path)
        source = {} if event.old_path is None else self._take(event.old_path)
        self._take(event.path)
        if event.kind != "removed":
            subtree = source if is_move else {"": CopiedEntry(needs_listing=event.is_tree)}
            subtree[""] = replace(subtree[""], last_event=event)
            self.entries |= {event.path + suffix: entry for suffix, entry in subtree.items()}

    def check_equals(self, present: UserView, leased_inodes: set[int]) -> None:
        visible = present.visible()
        for path in sorted(visible.keys() | self.entries.keys()):
            if self._is_unlisted(path):
                continue
            if is_below(path, present.closed):
                raise self._leak(path)
            entry = visible.get(path)
            copied = self.entries.get(path)
            if not (entry and copied and copied.matches(entry, entry.inode in leased_inodes)):
                state = (copied.last_event or "unchanged") if copied else "missing"
                raise Violation(Check.FEED, f"{path!r} is {entry or 'missing'}, and in the replay of {self.user.name} {state}")

    def _check_event(self, event: Event) -> None:
        closed = {path for path, entry in self.entries.items() if entry.is_closed}
        must_exist = {event.path: event.replaces or event.kind not in ("created", "renamed")}
        if event.old_path is not None:
            must_exist[event.old_path] = True
        for path, exists in must_exist.items():
            if is_below(path, closed):
                raise self._leak(path)
            if not self._is_unlisted(path) and ((path in self.entries) != exists or parent(path) not in self.entries):
                raise Violation(Check.FEED, f"the earlier events of {self.user.name} contradict {event}")

    def _is_unlisted(self, path: str) -> bool:
        return is_below(path, {directory for directory, entry in self.entries.items() if entry.needs_listing})

    def _take(self, top: str) -> dict[str, CopiedEntry]:
        """Removes a subtree, and returns its entries by the rest of their paths."""
        return {path.removeprefix(top): self.entries.pop(path) for path in list(self.entries) if is_within(path, top)}

    def _leak(self, path: str) -> Violation:
        return Violation(Check.PERMISSIONS, f"the feed shows {path!r}, which {self.user.name} cannot list")
