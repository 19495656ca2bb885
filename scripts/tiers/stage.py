"""What a stage of a test tier is, and which tests of the test bundle it selects."""

import random
import re
from dataclasses import dataclass, field
from enum import Enum

from declared import described

# A share says how much of the machine a job needs, in sixths of two cores. A job without a share only
# computes: it runs under SCHED_IDLE, on what the others leave.
COMPUTES = 0
SHARES_PER_CORE = 3
SHARES_PER_IDLE_CORE = 5


class Split(Enum):
    """How the tests of a stage are divided among processes."""

    TARGET = "a process for each target"
    SUITE = "a process for each suite"
    TEST = "a process for each test"


@dataclass(frozen=True)
class Stage:
    """A shell command, or the tests whose names match `tests` and not `without`."""

    name: str
    command: str = ""
    tests: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    split: Split = Split.SUITE
    after: tuple[str, ...] = ()
    share: int = 2
    # For measurements: no other job runs meanwhile.
    alone: bool = False
    # Tests are always isolated (see the script `isolate`); a command only when it says so.
    isolated: bool = False
    needs_root: bool = False
    unprivileged: bool = False
    # A failure is a want of the machine: the tests that need the result are skipped and say so.
    optional: bool = False
    variables: dict[str, str] = field(default_factory=dict)
    # The seed draws one of these versions of PostgreSQL for each job. 0 is the default one.
    majors: tuple[int, ...] = (0,)
    # Set-up runs in a resumed run too: its result may be gone, and it knows what is done.
    is_setup: bool = False
    minutes: int = 15
    # Printed when it begins: what it does, and how long that usually takes on two cores.
    note: str = ""

    @property
    def timeout(self) -> int:
        """After so many minutes a job counts as hung. One that computes may wait for all the others."""
        return 240 if self.share == COMPUTES else self.minutes

    def major(self, suite: str, seed: int) -> int:
        return random.Random(f"{seed} {suite}").choice(self.majors)

    def select(self, names: list[str]) -> list[str]:
        """The stage's tests, in the order of its patterns: the plan names the slowest first."""
        ranks = {
            name: rank(name, self.tests)
            for name in names
            if rank(name, self.without) is None
        }
        return [
            name
            for _, name in sorted(
                (at, name) for name, at in ranks.items() if at is not None
            )
        ]

    def groups(self, names: list[str]) -> dict[str, list[str]]:
        """Divides tests by the process that runs them."""
        groups: dict[str, list[str]] = {}
        for name in names:
            key = {
                Split.TARGET: target_of(name),
                Split.SUITE: suite_of(name),
                Split.TEST: name,
            }[self.split]
            groups.setdefault(key, []).append(name)
        return groups


def rank(name: str, patterns: tuple[str, ...]) -> int | None:
    """The place of the first pattern that is found in a test's name and tags."""
    return next(
        (
            place
            for place, pattern in enumerate(patterns)
            if re.search(pattern, described(name))
        ),
        None,
    )


def target_of(test: str) -> str:
    """`ClusterTests.` of `ClusterTests.RealPostgres/LossTests/machine()`."""
    return test.partition(".")[0] + "."


def suite_of(test: str) -> str:
    """`ClusterTests.RealPostgres/LossTests/` of the same; the test itself when it has no suite."""
    return test[: test.rfind("/") + 1] or test


def filters(chosen: list[str], names: list[str]) -> list[str]:
    """The fewest patterns with which the test bundle runs just the chosen tests."""
    others = sorted(set(names) - set(chosen))

    def widest(test: str) -> str:
        prefixes = (target_of(test), suite_of(test))
        return next(
            (p for p in prefixes if not any(other.startswith(p) for other in others)),
            test,
        )

    return sorted({"^" + re.escape(widest(test)) for test in chosen})


def is_named(name: str, only: str) -> bool:
    """Whether the name holds one of the words of `ONLY`, which bars divide."""
    return any(word in name.lower() for word in only.lower().split("|"))
