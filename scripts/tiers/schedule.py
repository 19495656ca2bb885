"""Runs the stages of a tier: those that wait beside those that compute, as far as the machine has room."""

import os
import time
from functools import cached_property

from idleness import Idleness
from job import IS_ROOT, Job, stop, test_names
from ledger import Ledger
from stage import (
    COMPUTES,
    SHARES_PER_CORE,
    SHARES_PER_IDLE_CORE,
    Stage,
    filters,
    is_named,
)

CORES = len(os.sched_getaffinity(0))


class Schedule:
    """Starts each job once the stages before it have passed, the longest first, and else in the order of the plan."""

    def __init__(self, stages: list[Stage], only: str, ledger: Ledger | None) -> None:
        self.ledger = ledger
        self.stages = stages
        self.only = only
        self.began = time.monotonic()
        self.idleness = Idleness()
        self.finished: list[Job] = []
        self.running: list[Job] = []
        # The jobs that have not begun, of each stage whose turn has come.
        self.queues: dict[str, list[Job]] = {}

    @cached_property
    def names(self) -> list[str]:
        return test_names()

    def run(self) -> None:
        try:
            while self._advance():
                time.sleep(0.1)
        finally:
            stop(self.running)

    def _advance(self) -> bool:
        """Returns whether anything is left to do."""
        for job in [job for job in self.running if job.has_ended()]:
            self.running.remove(job)
            self._finish(job)
        for stage in self.stages:
            if stage.name not in self.queues and all(
                self._has_passed(name) for name in stage.after
            ):
                done = self.ledger.passed if self.ledger else {}
                self.queues[stage.name] = [
                    job for job in self._jobs(stage) if job.name not in done
                ]
                if stage.note and self.queues[stage.name]:
                    print(f"        {stage.name}: {stage.note}", flush=True)
        self.idleness.look()
        times = self.ledger.times if self.ledger else {}
        waiting = [
            job for stage in self.stages for job in self.queues.get(stage.name, [])
        ]
        for job in sorted(
            waiting, key=lambda job: -times.get(job.subject, float("inf"))
        ):
            if self._has_room(job.stage):
                self.queues[job.stage.name].remove(job)
                self.running.append(job)
                job.start()
                self.idleness = Idleness()
        return bool(self.running)

    def _finish(self, job: Job) -> None:
        ledger = None if job.stage.is_setup else self.ledger
        if ledger:
            ledger.note(job)
        if ledger and job.failures and job.tests and not job.is_repetition:
            # That tells a flaky test from a broken one. The run is red either way.
            tests = [
                test for test in job.tests if test in job.failed_tests
            ] or job.tests
            again = Job(
                job.stage,
                job.name,
                tests,
                filters(tests, self.names),
                job.major,
                is_repetition=True,
            )
            self.queues[job.stage.name].append(again)
        else:
            self.finished.append(job)
        verdict = (
            "FAILED "
            if job.failures
            else "FLAKY  "
            if ledger and job.name in ledger.flaky
            else "skipped"
            if job.skipped and not job.seconds_by_test
            else "passed "
        )
        minutes, seconds = divmod(int(job.ended - self.began), 60)
        print(
            f"{minutes:3}:{seconds:02}  {verdict} {job.ended - job.began:6.1f} s  {job.name}",
            flush=True,
        )

    def _has_passed(self, name: str) -> bool:
        is_over = self.queues.get(name) == [] and all(
            job.stage.name != name for job in self.running
        )
        return is_over and not any(
            job.failures for job in self.finished if job.stage.name == name
        )

    def _jobs(self, stage: Stage) -> list[Job]:
        if stage.needs_root and not IS_ROOT:
            now = time.monotonic()
            want = {stage.name: "needs root; run it with sudo"}
            self._finish(Job(stage, stage.name, began=now, ended=now, skipped=want))
            return []
        if stage.command:
            return [Job(stage, stage.name)]
        chosen = stage.select(self.names)
        if not is_named(stage.name, self.only):
            chosen = [name for name in chosen if is_named(name, self.only)]
        jobs = []
        for key, tests in stage.groups(chosen).items():
            major = stage.major(key, self.ledger.seed if self.ledger else 0)
            name = f"{stage.name}{f' on {major}' if major else ''}: {key.rstrip('./')}"
            jobs.append(Job(stage, name, tests, filters(tests, self.names), major))
        return jobs

    def _has_room(self, stage: Stage) -> bool:
        if stage.alone or any(job.stage.alone for job in self.running):
            return not self.running
        if stage.share == COMPUTES:
            return sum(job.stage.share == COMPUTES for job in self.running) < CORES
        others = [job for job in self.running if job.stage.share != COMPUTES]
        # Without root there are no namespaces, and two clusters would want the same addresses.
        if not IS_ROOT and stage.tests and any(job.tests for job in others):
            return False
        shares = SHARES_PER_IDLE_CORE if self.idleness.has_room else SHARES_PER_CORE
        return (
            not others
            or sum(job.stage.share for job in others) + stage.share <= CORES * shares
        )
