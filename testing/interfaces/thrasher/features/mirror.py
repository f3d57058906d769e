"""Rounds of a mirror to another directory of the same cluster, and failovers to it. Root and the owner have a target each."""

import json
from dataclasses import dataclass

from ..checks import Check, Result, Violation, check_equal_trees
from ..dice import Dice, content
from ..interfaces.base import Interface
from ..interfaces.command_line import CommandLine
from ..steps import Operation, Step
from ..tree import Tree, name_of
from ..trial import Trial
from ..users import USERS
from .base import Command, Feature, as_root
from .encryption import Encryption
from .transfers import as_any_user, transfer, without_owners
from .versions import Versions

# The file that changes while the target is in use.
FAILOVER_FILE = "failover"
# The advice of a verification that has found no other difference.
ONLY_KEYS_DIFFER = "fs encrypt -R --key NAME FILE"


def mirror(trial: Trial, step: Step, source: str, target: str) -> bytes:
    config = trial.world.config(USERS[step.user])
    try:
        return trial.client_as(CommandLine, step).run("mirror", "--verify", source, f"--to={config}:{target}")
    except OSError as error:
        if ONLY_KEYS_DIFFER in str(error) and may_keep_keys(trial, target):
            return b""
        raise


def may_keep_keys(trial: Trial, target: str) -> bool:
    """A round does not change the keys of the versions in its target, and a failback does not encrypt the unchanged originals."""
    encryption = trial.feature(Encryption)
    if target == trial.root:
        return encryption.changes > 0 and not encryption.only_key
    return encryption.has_rewritten_files and trial.feature(Versions).is_enabled


def check_equal_versions(trial: Trial, target: str) -> None:
    """The targets are buckets too, so they receive the versions."""
    if trial.feature(Versions).is_enabled:
        original, copy = (list_versions(trial, name_of(root)) for root in (trial.root, target))
        if original != copy:
            raise Violation(Check.CONSERVATION, f"the bucket has the versions {original}, and its mirror {copy}")


def list_versions(trial: Trial, bucket: str) -> list[tuple[object, ...]]:
    lines = json.loads(trial.world.run("object", "ls", "--recursive", "--versions", "--json", bucket))
    return [tuple(line[field] for field in ("key", "version_id", "latest", "delete_marker", "legal_hold")) for line in lines]


@dataclass(frozen=True)
class MirrorRound(Operation):
    method = "run"
    weight = 3

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_any_user(dice, cls())

    def sources(self) -> tuple[str, ...]:
        return ("",)

    def perform(self, trial: Trial, step: Step) -> Result:
        feature = trial.feature(Mirror)
        target = feature.target_of("root" if step.user == "root" else "owner")
        present = trial.reference.scan()
        states = [present, feature.copied.get(target, {}), trial.feature(Versions).former_files]
        result = transfer(trial, step, lambda: mirror(trial, step, trial.root, target), target, states)
        if "(ver_" in str(result.error) and "nothing was changed" not in str(result.error):
            raise Violation(Check.PERMISSIONS, f"a version was refused too late: {result.error}")
        if not result.error:
            feature.copied[target] = present
            copy = trial.observe(target)
            if step.user != "root":
                copy, present = without_owners(copy), without_owners(present)
            check_equal_trees(copy, present, "the mirror of /")
            check_equal_versions(trial, target)
        return result


@dataclass(frozen=True)
class Failover(Command):
    """Fails over, writes a file there, fails back, and resumes the original direction."""

    size: int
    fill: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.choice((9, 70_000)), dice.fill()))

    def changes(self) -> tuple[str, ...]:
        return (FAILOVER_FILE,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        # Applications must not use the primary meanwhile.
        is_in_use = any(feature.follows_inodes() for feature in trial.features if not isinstance(feature, Versions))
        return not is_in_use and (FAILOVER_FILE not in trial.tree or trial.tree[FAILOVER_FILE].content is not None)

    def perform(self, trial: Trial, step: Step) -> Result:
        target = trial.feature(Mirror).target_of("root")
        client = trial.client_as(CommandLine, step)
        data = content(self.fill, self.size)
        trial.require("the round", lambda: mirror(trial, step, trial.root, target))
        trial.require("the failover", lambda: client.run("fs", "snapshot", "restore", "--yes", "--latest=mirror-copy", target))
        trial.require("the write", lambda: client.run("object", "put", "-", f"{name_of(target)}/{FAILOVER_FILE}", data=data))
        trial.require("the failback", lambda: mirror(trial, step, target, trial.root))
        result = trial.require("the original direction", lambda: mirror(trial, step, trial.root, target))
        check_equal_versions(trial, target)

        local = trial.reference.root / FAILOVER_FILE
        local.unlink(missing_ok=True)
        local.write_bytes(data)
        trial.reference.set_attributes(FAILOVER_FILE, trial.observe(target)[FAILOVER_FILE])
        trial.feature(Versions).follow_transfer([FAILOVER_FILE])
        return result


class Mirror(Feature):
    operations = (MirrorRound, Failover)
    frequency = 0.25

    def __init__(self, trial: Trial) -> None:
        super().__init__(trial)
        self.targets: dict[str, str] = {}
        # The state of the reference that each target has.
        self.copied: dict[str, Tree] = {}

    def target_of(self, user: str) -> str:
        """Returns the directory into which a user mirrors. The first call prepares it, as the superuser would."""
        if user not in self.targets:
            world = self.trial.world
            self.targets[user] = world.create_bucket()
            for directory in (self.trial.root, self.targets[user]):
                world.run("fs", "snapshot", "allow", "--limit=256", directory)
        return self.targets[user]
