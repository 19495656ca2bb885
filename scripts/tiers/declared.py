"""Reads the tags that suites and tests declare in their source, since the test bundle does not list them."""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2] / "Tests"
TYPE = re.compile(
    r"( *)(?:[@\w]+(?:\(.*\))? )*(?:struct|enum|class|extension) (?:\w+\.)*(\w+)"
)
FUNCTION = re.compile(r"( *)(?:[@\w]+(?:\(.*\))? )*func (\w+)")
TAGS = re.compile(r"\.tags\(([^)]*)\)")


def declarations(lines: list[str]) -> Iterator[tuple[int, str, str]]:
    """The line of each type and function, with the type's name and the function's; the latter is empty for a type."""
    around: dict[int, str] = {}
    for number, line in enumerate(lines):
        if found := TYPE.match(line):
            around[len(found[1])] = found[2]
            yield number, found[2], ""
        elif found := FUNCTION.match(line):
            yield number, around.get(len(found[1]) - 4, ""), found[2]


@cache
def tags_of_target(target: str) -> dict[tuple[str, str], list[str]]:
    """The tags of each suite and test, which stand between it and the declaration before."""
    tags: dict[tuple[str, str], list[str]] = {}
    for path in sorted((TESTS / target).rglob("*.swift")):
        lines, start = path.read_text().splitlines(), 0
        for number, suite, function in declarations(lines):
            words = " ".join(TAGS.findall(" ".join(lines[start : number + 1])))
            tags.setdefault((suite, function), []).extend(re.findall(r"\w+", words))
            start = number + 1
    return tags


def described(test: str) -> str:
    """A test's name with its tags and its suite's: `ClusterTests.RealPostgres/HangTests/disk() #slow#`."""
    target, _, rest = test.partition(".")
    *suites, function = rest.partition("(")[0].split("/")
    suite, tags = suites[-1] if suites else "", tags_of_target(target)
    found = tags.get((suite, ""), []) + tags.get((suite, function), [])
    return test + "".join(f" #{tag}#" for tag in found)


def tagged(*tags: str) -> tuple[str, ...]:
    """The patterns that find the tests with one of these tags (Tests/TestSupport/Tiers.swift)."""
    return tuple(f"#{tag}#" for tag in tags)
