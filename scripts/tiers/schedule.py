"""Runs the stages of a tier: those that wait beside those that compute, as far as the machine has room."""

import os
import time
from functools import cached_property

from job import IS_ROOT, Job, test_names
from stage import COMPUTES, SHARES_PER_CORE, Stage, filters

CORES = len(os.sched_getaffinity(0))


class Schedule:
    """Starts each job once the stages before it have passed, the first in the plan first."""

    def __init__(self, stages: list[Stage], only: str) -> None:
        self.stages = stages
        self.only = only.lower()
        self.began = time.monotonic()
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
            for job in self.running:
                job.stop()

    def _advance(self) -> bool:
        """Returns whether anything is left to do."""
        for job in [job for job in self.running if job.has_ended()]:
            self.running.remove(job)
            self._finish(job)
        for stage in self.stages:
            if stage.name not in self.queues and all(
                self._has_passed(name) for name in stage.after
            ):
                self.queues[stage.name] = self._jobs(stage)
                if stage.note and self.queues[stage.name]:
                    print(f"        {stage.name}: {stage.note}", flush=True)
            queue = self.queues.get(stage.name, [])
            while queue and self._has_room(stage):
                queue[0].start()
                self.running.append(queue.pop(0))
        return bool(self.running)

    def _finish(self, job: Job) -> None:
        self.finished.append(job)
        verdict = (
            "FAILED "
            if job.failures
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
        if self.only not in stage.name.lower():
            chosen = [name for name in chosen if self.only in name.lower()]
        return [
            Job(
                stage,
                f"{stage.name}: {key.rstrip('./')}",
                tests,
                filters(tests, self.names),
            )
            for key, tests in stage.groups(chosen).items()
        ]

    def _has_room(self, stage: Stage) -> bool:
        if stage.alone or any(job.stage.alone for job in self.running):
            return not self.running
        if stage.share == COMPUTES:
            return sum(job.stage.share == COMPUTES for job in self.running) < CORES
        others = [job for job in self.running if job.stage.share != COMPUTES]
        # Without root there are no namespaces, and two clusters would want the same addresses.
        if not IS_ROOT and stage.tests and any(job.tests for job in others):
            return False
        return (
            not others
            or sum(job.stage.share for job in others) + stage.share
            <= CORES * SHARES_PER_CORE
        )
