"""The random choices of one seed."""

import random
from collections.abc import Mapping, Sequence
from typing import TypeVar

from .interfaces import DEFAULT_INTERFACES, INTERFACES, VOLUME_INTERFACE
from .steps import Operation, Step
from .tree import SNAPSHOTS, content_at, is_directory, is_within, join, parent
from .trial import Trial
from .users import USERS

T = TypeVar("T")
KIB = 1 << 10
MIB = 1 << 20

PLAIN_NAMES = ("a", "b", "a1")
AWKWARD_NAMES = ("a[1]", "a*", "a?", "{a,b}", "a:b", "a%31", "a b", "a+b", "a#b", "-a", "a\\b", "é", "a\udcff", "a" * 255)
MAX_DEPTH = 3
# Around a checksum chunk, inline content, a packet of Hadoop, a container, a block, a piece of Python and a run of the write-back buffer.
SIZES = {0: 2, 1: 2, 100: 12, 4 * KIB: 4, 16 * KIB: 4, 64 * KIB: 5, 256 * KIB: 5, MIB: 3, 3 * MIB: 1, 8 * MIB: 0.15, 16 * MIB: 0.1}
# Around the edits of a commit, and the extents of a clone and of a change.
COUNTS = {3: 2, 20: 2, 1024: 1, 4096: 1, 10_000: 2}


class Dice(random.Random):
    """Each seed uses few interfaces, users and names, so that its steps often meet."""

    def __init__(self, seed: int, trial: Trial) -> None:
        super().__init__(seed)
        self.trial = trial
        self.interfaces = self.sample([name for name in DEFAULT_INTERFACES if INTERFACES[name].reaches(trial.is_volume)], self.randint(2, 4))
        if trial.is_volume and VOLUME_INTERFACE not in self.interfaces:
            self.interfaces[0] = VOLUME_INTERFACE
        self.users = self.sample(list(USERS), self.choice((1, 1, 2, 2, 4)))
        self.names = [*PLAIN_NAMES, *self.sample(AWKWARD_NAMES, self.choice((0, 1, 2)))]
        self.focus = ""

    def weighted(self, weights: Mapping[T, float]) -> T:
        return self.choices(list(weights), list(weights.values()))[0]

    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def step(self, operation: Operation, user: str = "") -> Step | None:
        """Returns a step of a random user, through a random interface that offers the operation."""
        interfaces = [name for name in self.interfaces if INTERFACES[name].offers(operation.method)]
        return Step(user or self.choice(self.users), self.choice(interfaces), operation) if interfaces else None

    def size(self) -> int:
        size = self.weighted(SIZES)
        return size + self.choice((-1, 0, 1, self.randrange(size // 4))) if size >= KIB else size

    def count(self) -> int:
        count = self.weighted(COUNTS)
        return count + self.choice((0, 1, count // 5))

    def fill(self) -> int:
        """Returns the seed of some content."""
        return self.randrange(10_000)

    def length_of(self, path: str) -> int:
        return len(content_at(self.trial.tree, path) or b"")

    def file(self, snapshots: bool = False) -> str:
        return self._pick([path for path in self._paths(snapshots) if not is_directory(self.trial.tree, path)])

    def directory(self, snapshots: bool = False) -> str:
        """Returns a directory, which may be the root."""
        return self.choice(["", *(path for path in self._paths(snapshots) if is_directory(self.trial.tree, path))])

    def entry(self, snapshots: bool = False) -> str:
        return self._pick(self._paths(snapshots))

    def new_path(self) -> str:
        """Returns a path that may exist, and whose parent usually does."""
        paths = [join(self.directory(), self.choice(self.names)) for _ in range(2)]
        path = min(paths, key=self.trial.tree.__contains__)
        if self.chance(0.05):
            path = join(path, self.choice(self.names))
        return "/".join(path.split("/")[:MAX_DEPTH])

    def target_for(self, source: str) -> str:
        inside = join(source, self.choice(self.names))
        target = self.weighted({self.new_path(): 10, self.file(): 4, self.directory(): 3, parent(source): 0.5, inside: 0.5} | {source: 1})
        return self.new_path() if is_within(target, SNAPSHOTS) else target

    def spelling(self, path: str) -> str:
        """Returns a path, sometimes with a trailing slash or as a pattern."""
        if not path:
            return path
        if is_directory(self.trial.tree, path):
            return path + self.weighted({"": 5, "/": 2, "/*": 1})
        return self.weighted({path[:-1] + "*": 1} | {path: 12})

    def _paths(self, snapshots: bool) -> list[str]:
        # Only the operations of that feature name symbolic links.
        paths = [path for path, entry in self.trial.tree.items() if entry.target is None]
        past = [path for path in paths if is_within(parent(parent(path)), SNAPSHOTS)]
        if snapshots and past and self.chance(0.6):
            return past
        return [path for path in paths if path and not is_within(path, SNAPSHOTS)]

    def _pick(self, paths: Sequence[str]) -> str:
        if not paths or self.chance(0.03):
            return self.new_path()
        if (open_paths := [path for feature in self.trial.features for path in feature.open_paths() if path in paths]) and self.chance(0.6):
            return self.choice(open_paths)
        if self.focus not in paths or self.chance(0.4):
            self.focus = self.choice(paths)
        return self.focus


def content(fill: int, size: int) -> bytes:
    return random.Random(fill).randbytes(size)
