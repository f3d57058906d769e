"""A reader that follows one path with a cursor file, whether or not anything is there."""

from dataclasses import dataclass
from pathlib import Path

from ..checks import Check, Violation
from ..tree import Tree, differing_paths, is_within
from .feed_replay import Event


@dataclass
class PathWatcher:
    path: str
    cursor_file: Path
    # The tree at the cursor.
    tree: Tree

    def check(self, events: list[Event], present: Tree, growing: set[str]) -> None:
        """Checks that the events stay within the path, and cover every change there. The flushes of `growing` files have none."""
        named = {path for event in events for path in (event.path, event.old_path) if path is not None}
        trees = {path for event in events if event.is_tree for path in (event.path, event.old_path) if path is not None}
        for path in named:
            if not is_within(path, self.path):
                raise Violation(Check.FEED, f"the reader of {self.path!r} has an event for {path!r}")
        for path in set(differing_paths(self.tree, present)) - named - growing:
            if is_within(path, self.path) and not any(is_within(path, tree) for tree in trees):
                raise Violation(Check.FEED, f"the reader of {self.path!r} has no event for the change of {path!r}: {events}")
        self.tree = present
