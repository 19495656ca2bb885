"""What the runs of a long tier have found, so that the next one resumes and starts its longest jobs first."""

import hashlib
import json
import os
import random
from pathlib import Path

from job import ROOT, Job

# Verdicts hold for as long as these files and variables stay the same.
INPUTS = ("Sources", "Tools", "Tests", "scripts", "packaging", "Package.swift")
VARIABLES = ("PG_MAJOR", "DEBIAN_RELEASE", "PGBACKREST", "ON_DISK", "MATRIARCH_BIN")


def fingerprint() -> str:
    digest = hashlib.sha256(repr([os.environ.get(name) for name in VARIABLES]).encode())
    for name in INPUTS:
        for path in sorted([ROOT / name, *(ROOT / name).rglob("*")]):
            if path.is_file() and "__pycache__" not in path.parts:
                digest.update(bytes(path) + b"\0" + path.read_bytes())
    return digest.hexdigest()


def store(path: Path, content: object) -> None:
    """A run that is killed leaves the old content or the new."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.with_suffix(".new").write_text(json.dumps(content, indent=1))
    path.with_suffix(".new").replace(path)


class Ledger:
    """One run of a command, from its first start until no job is left to do."""

    def __init__(self, path: Path, inputs: str, seed: int | None) -> None:
        self.path, self.inputs = path, inputs
        self.times_path = path.with_name("times.json")
        self.times: dict[str, float] = (
            json.loads(self.times_path.read_text()) if self.times_path.exists() else {}
        )
        known = json.loads(path.read_text()) if path.exists() else {}
        if known.get("inputs") != inputs or seed not in (None, known["seed"]):
            known = {}
        drawn = random.randrange(1_000, 1_000_000_000) if seed is None else seed
        self.seed: int = known.get("seed", drawn)
        # By job: how many of its tests have passed.
        self.passed: dict[str, int] = known.get("passed", {})
        # By job: how it first failed.
        self.failed: dict[str, str] = known.get("failed", {})
        self.resumed = dict(self.passed)

    @property
    def flaky(self) -> dict[str, str]:
        return {
            name: failure
            for name, failure in self.failed.items()
            if name in self.passed
        }

    def note(self, job: Job) -> None:
        if job.failures:
            self.failed.setdefault(job.name, job.failures[0])
        elif not job.skipped:
            self.passed[job.name] = len(job.seconds_by_test)
            if not job.is_repetition:
                self.times[job.subject] = round(job.ended - job.began, 1)
        store(self.times_path, self.times)
        store(
            self.path,
            {
                "inputs": self.inputs,
                "seed": self.seed,
                "passed": self.passed,
                "failed": self.failed,
            },
        )

    def close(self) -> None:
        """The next run begins anew, with another seed."""
        self.path.unlink(missing_ok=True)
