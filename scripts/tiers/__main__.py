"""Runs a tier of tests, or one part of the long tier. `make check`, `make test` and `make test-long` call this."""

import argparse
import re
import shutil
import signal
import sys
from dataclasses import replace

import plan
from declared import described
from job import LOGS
from report import conclude
from schedule import Schedule
from stage import Stage

USAGE_EXIT = 64


def with_prerequisites(stages: list[Stage]) -> list[Stage]:
    """Puts the set-up that the stages need before them."""
    needed = {name for stage in stages for name in stage.after}
    for stage in reversed(plan.SETUP):
        if stage.name in needed:
            needed |= set(stage.after)
    return [stage for stage in plan.SETUP if stage.name in needed] + stages


def narrowed(stages: list[Stage], word: str) -> list[Stage]:
    """Without the commands that the word does not name. The schedule narrows the tests, once they are built."""
    kept = [
        stage for stage in stages if stage.tests or word.lower() in stage.name.lower()
    ]
    gone = {stage.name for stage in stages} - {stage.name for stage in kept}
    return [
        replace(stage, after=tuple(name for name in stage.after if name not in gone))
        for stage in kept
    ]


def faults_of_plan(names: list[str]) -> list[str]:
    """Each test belongs to a tier, and each pattern of the plan finds a test."""
    stages = plan.TEST + [stage for part in plan.LONG.values() for stage in part]
    placed = {name for stage in stages for name in stage.select(names)}
    patterns = {pattern for stage in stages for pattern in stage.tests + stage.without}
    return [
        f"{name} is in no tier: give it a stage in scripts/tiers/plan.py"
        for name in names
        if name not in placed
    ] + [
        f"scripts/tiers/plan.py names {pattern}, and there is no such test"
        for pattern in sorted(patterns)
        if not any(re.search(pattern, described(name)) for name in names)
    ]


def chosen_stages(tier: str, parts: list[str]) -> list[Stage]:
    if tier != "test-long":
        return plan.CHECK if tier == "check" else plan.TEST
    for part in parts:
        if part not in plan.LONG:
            print(
                f"there is no part '{part}'; the parts are {', '.join(plan.LONG)}",
                file=sys.stderr,
            )
            sys.exit(USAGE_EXIT)
    stages = [
        stage
        for part, stages in plan.LONG.items()
        if not parts or part in parts
        for stage in stages
    ]
    if any(str(plan.SEED) in stage.command for stage in stages):
        print(
            f"the seeds begin at {plan.SEED}; `make test-long PART=seeds SEED={plan.SEED}` repeats them"
        )
    return stages


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/tiers", description=__doc__)
    parser.add_argument("tier", choices=["check", "test", "test-long"])
    parser.add_argument(
        "--only", default="", help="only stages and tests with this word in their names"
    )
    parser.add_argument(
        "--part",
        default="",
        help=f"of test-long, divided by commas: {', '.join(plan.LONG)}",
    )
    asked = parser.parse_args()
    stages = narrowed(
        chosen_stages(asked.tier, asked.part.replace(",", " ").split()), asked.only
    )
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    schedule = Schedule(with_prerequisites(stages), asked.only)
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
    if asked.only and not any(job.stage in stages for job in schedule.finished):
        faults.append(
            f"no test or stage of `make {asked.tier}` with '{asked.only}' in its name has run"
        )
    return 0 if conclude(schedule, faults) else 1


if __name__ == "__main__":
    sys.exit(main())
