"""The last lines of a run: times, what failed, what was skipped, and the verdict."""

import os
import time

from job import ROOT, Job
from schedule import Schedule

SLOWEST = 20
FAILURES_PER_JOB = 5
LINES_AT_EACH_END = 15


def clock(seconds: float) -> str:
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def print_times(schedule: Schedule) -> None:
    print(f"\n{'stage':24} {'from':>6} {'until':>6} {'jobs ran':>9} {'tests':>6}")
    for stage in schedule.stages:
        jobs = [job for job in schedule.finished if job.stage is stage]
        if not jobs:
            continue
        began = clock(min(job.began for job in jobs) - schedule.began)
        ended = clock(max(job.ended for job in jobs) - schedule.began)
        spent = clock(sum(job.ended - job.began for job in jobs))
        count = sum(len(job.seconds_by_test) for job in jobs)
        print(f"{stage.name:24} {began:>6} {ended:>6} {spent:>9} {count or '':>6}")
    times = [
        (seconds, f"{job.stage.name}: {test}")
        for job in schedule.finished
        for test, seconds in job.seconds_by_test.items()
    ]
    if times:
        print("\nThe slowest tests:")
    for seconds, test in sorted(times, reverse=True)[:SLOWEST]:
        print(f"{seconds:6.1f} s  {test}")


def print_failures(jobs: list[Job]) -> None:
    for job in jobs:
        print(f"\nFAILED {job.name} ({os.path.relpath(job.log, ROOT)})")
        for failure in job.failures[:FAILURES_PER_JOB]:
            lines = failure.splitlines()
            if len(lines) > 2 * LINES_AT_EACH_END + 1:
                lines = [*lines[:LINES_AT_EACH_END], "…", *lines[-LINES_AT_EACH_END:]]
            print("  " + "\n    ".join(lines))
        if len(job.failures) > FAILURES_PER_JOB:
            print(f"  and {len(job.failures) - FAILURES_PER_JOB} more")


def print_skipped(jobs: list[Job]) -> int:
    """Names what was skipped under what it needs, and returns how many those are."""
    by_want: dict[str, list[str]] = {}
    for job in jobs:
        for name, want in job.skipped.items():
            by_want.setdefault(want, []).append(name)
    for want, names in by_want.items():
        more = f" and {len(names) - 3} more" if len(names) > 3 else ""
        print(f"\nSkipped, {want}\n  {', '.join(names[:3])}{more}")
    return sum(len(names) for names in by_want.values())


def conclude(schedule: Schedule, faults_of_plan: list[str]) -> bool:
    """Prints the last lines, and returns whether the run is green."""
    failed = [job for job in schedule.finished if job.failures]
    print_failures(failed)
    print_times(schedule)
    skipped = print_skipped(schedule.finished)
    reasons = [f"{job.name} failed" for job in failed] + faults_of_plan
    unreached = [
        stage.name for stage in schedule.stages if stage.name not in schedule.queues
    ]
    if unreached:
        reasons.append(f"these stages did not run: {', '.join(unreached)}")
    earlier = ""
    if ledger := schedule.ledger:
        for name, failure in ledger.flaky.items():
            print(
                f"\nFLAKY {name}\n  "
                + "\n    ".join(failure.splitlines()[:LINES_AT_EACH_END])
            )
            reasons.append(f"{name} is flaky: it passed only on repetition")
        if ledger.resumed:
            earlier = f"; {len(ledger.resumed)} jobs with {sum(ledger.resumed.values())} tests had passed before"
        earlier += f"; SEED={ledger.seed}"
        if not failed and not unreached:
            ledger.close()
    if skipped and os.environ.get("CI") == "true":
        reasons.append("with CI=true nothing may be skipped")
    count = sum(len(job.seconds_by_test) for job in schedule.finished)
    total = f"{count} tests ran and {skipped} were skipped in {clock(time.monotonic() - schedule.began)} minutes"
    print(f"\n{'RED' if reasons else 'GREEN'}: {total}{earlier}")
    for reason in reasons:
        print(f"  {reason}")
    return not reasons
