"""Runs a tier of tests, or one part of the long tier. The Makefile calls this."""

import argparse
import os
import re
import shutil
import signal
import sys
import zlib
from dataclasses import replace

import plan
from declared import described
from job import LOGS, ROOT
from ledger import Ledger, fingerprint
from reaper import go_on_under_a_reaper
from report import conclude
from schedule import Schedule
from stage import Stage, is_named

USAGE_EXIT = 64


def with_prerequisites(stages: list[Stage]) -> list[Stage]:
    """Puts the set-up that the stages need before them."""
    needed = {name for stage in stages for name in stage.after}
    for stage in reversed(plan.SETUP):
        if stage.name in needed:
            needed |= set(stage.after)
    return [
        replace(stage, is_setup=True) for stage in plan.SETUP if stage.name in needed
    ] + stages


def narrowed(stages: list[Stage], word: str) -> list[Stage]:
    """Without the commands that the word does not name. The schedule narrows the tests, once they are built."""
    kept = [stage for stage in stages if stage.tests or is_named(stage.name, word)]
    gone = {stage.name for stage in stages} - {stage.name for stage in kept}
    return [
        replace(stage, after=tuple(name for name in stage.after if name not in gone))
        for stage in kept
    ]


def faults_of_plan(names: list[str]) -> list[str]:
    """Each test belongs to a tier, and each pattern of the plan finds a test."""
    stages = plan.TEST + [stage for part in plan.parts(0).values() for stage in part]
    left_out = [stage for part in plan.BEYOND_THE_GATE for stage in plan.parts(0)[part]]
    placed, gated = (
        {name for stage in some for name in stage.select(names)}
        for some in (stages, plan.TEST + plan.gate(0) + left_out)
    )
    patterns = {pattern for stage in stages for pattern in stage.tests + stage.without}
    return [
        f"{name} is in no tier: give it a stage in scripts/tiers/plan.py"
        for name in names
        if name not in placed & gated
    ] + [
        f"scripts/tiers/plan.py names {pattern}, and there is no such test"
        for pattern in sorted(patterns)
        if not any(re.search(pattern, described(name)) for name in names)
    ]


def long_stages(tier: str, wanted: list[str], seed: int) -> list[Stage]:
    parts = plan.parts(seed)
    for part in wanted:
        if part not in parts:
            print(
                f"there is no part '{part}'; the parts are {', '.join(parts)}",
                file=sys.stderr,
            )
            sys.exit(USAGE_EXIT)
    if tier == "test-long" and not wanted:
        return plan.gate(seed)
    wanted = wanted or [part for part in parts if part != "figures"]
    return [stage for part in parts if part in wanted for stage in parts[part]]


def open_ledger(*command: str) -> Ledger:
    """Each command has its own, so that a look at one test does not lose the place of a whole run."""
    words = re.sub(r"\W+", "-", " ".join(command).strip())
    # A file name has at most 255 bytes. The checksum keeps long selections apart.
    name = f"{words[:200]}-{zlib.crc32(words.encode()):08x}"
    seed = os.environ.get("SEED", "")
    if seed and not seed.isdecimal():
        print(f"SEED is '{seed}'; it must be a whole number", file=sys.stderr)
        sys.exit(USAGE_EXIT)
    ledger = Ledger(
        LOGS.with_name("test-runs") / f"{name}.json",
        fingerprint(),
        int(seed) if seed else None,
    )
    print(
        f"SEED={ledger.seed} draws the versions of PostgreSQL and the faults; give it to repeat them"
    )
    if ledger.resumed:
        print(
            f"resuming after {len(ledger.resumed)} jobs; to begin anew, remove {ledger.path}"
        )
    return ledger


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/tiers", description=__doc__)
    parser.add_argument(
        "tier", choices=["check", "test", "test-long", "test-release", "test-package"]
    )
    parser.add_argument(
        "--system",
        choices=["debian-12", "debian-13", *plan.OTHER_SYSTEMS],
        default="debian-12",
        help="the system on which test-package installs the release",
    )
    parser.add_argument(
        "--only", default="", help="only stages and tests with this word in their names"
    )
    parser.add_argument(
        "--part",
        default="",
        help=f"of test-long, divided by commas: {', '.join(plan.parts(0))}",
    )
    asked = parser.parse_args()
    go_on_under_a_reaper()
    ledger = None
    if asked.tier in ("check", "test"):
        os.environ.setdefault("MATRIARCH_BIN", str(ROOT / ".build/tested"))
        stages = plan.CHECK if asked.tier == "check" else plan.TEST
    elif asked.tier == "test-package":
        os.environ.setdefault("MATRIARCH_BIN", str(ROOT / ".build/tested"))
        os.environ["RELEASE_DIRECTORY"] = str(ROOT / "dist")
        if not (ROOT / "dist").is_dir():
            parser.error("there is no release in dist; run: make release KEY=...")
        stages = [plan.release_installation(asked.system)]
    else:
        os.environ.setdefault("MATRIARCH_BIN", str(ROOT / ".build/shipped/release"))
        ledger = open_ledger(asked.tier, asked.part, asked.only)
        stages = long_stages(
            asked.tier, asked.part.replace(",", " ").split(), ledger.seed
        )
    stages = narrowed(stages, asked.only)
    if not os.environ["MATRIARCH_BIN"].endswith(".build/shipped/release"):
        stages = [
            replace(
                stage,
                after=tuple(name for name in stage.after if name != "build programs"),
            )
            for stage in stages
        ]
    if not ledger or not (ledger.passed or ledger.failed):
        shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True, exist_ok=True)
    schedule = Schedule(with_prerequisites(stages), asked.only, ledger)
    try:
        schedule.run()
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        return 128 + signal.SIGINT
    faults = (
        faults_of_plan(schedule.names)
        if any(job.tests for job in schedule.finished)
        else []
    )
    has_run = any(job.stage in stages for job in schedule.finished)
    if asked.only and not has_run and not (ledger and ledger.resumed):
        faults.append(
            f"no test or stage of `make {asked.tier}` with '{asked.only}' in its name has run"
        )
    return 0 if conclude(schedule, faults) else 1


if __name__ == "__main__":
    sys.exit(main())
