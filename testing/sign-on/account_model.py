"""The life of one account at an identity provider, and the rights that docs/operations/identity-providers.md promises after each step."""

import random
from collections.abc import Callable
from dataclasses import dataclass, field

ADMIN_GROUP = "admins"
# The provider admits only its members.
REQUIRED_CLAIM = {"department": "storage"}
# The groups at the provider, with their names in the cluster.
GROUPS = {"eng": "eng", "org:ops": "org%3Aops"}
STEPS = {"regroup": 5, "fresh": 4, "replay": 5, "overage": 1, "leave": 1, "disable": 1, "enable": 2, "logout": 1, "distrust": 1, "trust": 2}


@dataclass(frozen=True)
class Step:
    """An event. `choice` selects the groups of `regroup`, or the token of `replay`, so that any part of a history is one too."""

    kind: str
    choice: int


@dataclass(frozen=True)
class Token:
    # The position in the history. The runner gives each position a later second.
    issued: int
    # None if the token refers to another source for them.
    groups: frozenset[str] | None
    is_admitted: bool = True


@dataclass
class Account:
    """A user that has signed in once, at position 0, without groups."""

    at_provider: frozenset[str] = frozenset()
    tokens: list[Token] = field(default_factory=lambda: [Token(0, frozenset())])
    groups: frozenset[str] = frozenset()
    newest_seen: int = 0
    signed_out: int = -1
    is_disabled: bool = False
    is_distrusted: bool = False

    def token_of(self, step: Step, now: int) -> Token | None:
        """Returns the token that a step presents, if any."""
        if step.kind == "replay":
            return self.tokens[step.choice % len(self.tokens)]
        if step.kind == "regroup":
            self.at_provider = frozenset(name for bit, name in enumerate([ADMIN_GROUP, *GROUPS]) if step.choice >> bit & 1)
        if step.kind not in {"regroup", "fresh", "overage", "leave"}:
            return None
        self.tokens.append(Token(now, None if step.kind == "overage" else self.at_provider, step.kind != "leave"))
        return self.tokens[-1]

    def present(self, token: Token, now: int) -> bool:
        """Returns whether a token signs in."""
        is_newest = token.issued >= self.newest_seen
        if not token.is_admitted:
            if is_newest and not self.is_distrusted:
                self.groups, self.newest_seen = frozenset(), token.issued
                self.signed_out = now if self.signed_out < token.issued else self.signed_out
            return False
        if self.is_disabled or self.is_distrusted or token.issued <= self.signed_out:
            return False
        if is_newest:
            self.groups = self.groups - {ADMIN_GROUP} if token.groups is None else token.groups
            self.newest_seen = token.issued
        return True

    def operate(self, kind: str, now: int) -> bool:
        """Applies the command `admin user KIND`, and returns whether it succeeds."""
        if kind == "distrust" and self.is_distrusted:
            return False
        if kind in {"disable", "logout", "distrust"}:
            self.signed_out = now
        self.is_disabled = {"disable": True, "enable": False}.get(kind, self.is_disabled)
        self.is_distrusted = {"distrust": True, "trust": False}.get(kind, self.is_distrusted)
        return True

    def readable(self) -> set[str]:
        """Returns the groups whose files each valid credential of the user reads."""
        if self.is_disabled:
            return set()
        return {ADMIN_GROUP, *GROUPS} if ADMIN_GROUP in self.groups else set(self.groups)


def history(seed: int, length: int) -> list[Step]:
    rng = random.Random(seed)
    return [Step(kind, rng.randrange(1 << 16)) for kind in rng.choices(list(STEPS), list(STEPS.values()), k=length)]


def shrink(steps: list[Step], fails: Callable[[list[Step]], bool]) -> list[Step]:
    """Returns a failing history after trying once to leave out each step."""
    for position in reversed(range(len(steps))):
        shorter = steps[:position] + steps[position + 1 :]
        if fails(shorter):
            steps = shorter
    return steps
