"""The checks that differences, restores and mirrors share."""

import errno
from collections.abc import Callable
from dataclasses import replace

from ..checks import Check, Result, Violation, check_cause, check_equal_trees, check_verdict
from ..dice import Dice
from ..steps import Operation, Step
from ..tree import Tree
from ..trial import Trial
from ..users import OWNER

# The messages of a check that precedes all changes.
EARLY_REFUSALS = ("nothing was changed", "permission denied")


def as_any_user(dice: Dice, operation: Operation) -> Step:
    return Step(dice.weighted({"root": 4, "owner": 4, "member": 1, "stranger": 1}), "cli", operation)


def is_plain(tree: Tree) -> bool:
    """Returns whether everything belongs to the owner, who can also read it."""
    return all(entry.uid == OWNER.uid and not ~entry.mode & (0o500 if entry.size is None else 0o400) for entry in tree.values())


def without_owners(tree: Tree) -> Tree:
    """Returns what a user can copy who is not root."""
    return {path: replace(entry, uid=0, gid=0, mode=entry.mode & 0o1777) for path, entry in tree.items()}


def transfer(trial: Trial, step: Step, call: Callable[[], object], target: str, states: list[Tree]) -> Result:
    """Runs a command that only root and the owner may run. It may refuse the owner, before any change, if a state has foreign files."""
    before = trial.observe(target)
    actual = trial.call(call)
    check_cause(actual)
    if step.user not in ("root", "owner"):
        check_verdict(actual, Result(error=OSError(errno.EPERM, "only the owner manages snapshots")))
    elif actual.error and (step.user == "root" or all(map(is_plain, states)) or not any(text in str(actual.error) for text in EARLY_REFUSALS)):
        raise Violation(Check.PERMISSIONS, f"refused without a cause, or too late: {actual.error}")
    if actual.error:
        check_equal_trees(trial.observe(target), before, "after the refusal, ")
    return actual
