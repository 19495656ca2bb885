"""Tests scripts/tiers with real processes and a plan of shell commands."""

import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

TIERS = Path(__file__).resolve().parents[2] / "scripts/tiers"
RUN = """
import runpy, sys
import ledger, plan
from stage import Stage
inputs, *commands = sys.argv[1:]
ledger.fingerprint = lambda: inputs
plan.gate = lambda seed: [Stage(f"job {n}", one, alone=True) for n, one in enumerate(commands)]
sys.argv = ["tiers", "test-long"]
runpy.run_path("__main__.py", run_name="__main__")
"""
COUNT = "echo >> $ROOM/count"
# A daemon that has left its group and ignores SIGTERM.
HANG = """[ ! -e $ROOM/pid ] || exit 0
setsid -f sh -c 'trap "" TERM; echo $$ > $ROOM/new; mv $ROOM/new $ROOM/pid; exec sleep 3000'
sleep 3000"""


class Runs(unittest.TestCase):
    def setUp(self):
        self.room = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, *commands, inputs="a"):
        variables = {
            "ROOM": str(self.room),
            "TEST_LOGS": f"{self.room}/logs",
            "SEED": "",
        }
        return subprocess.Popen(
            [sys.executable, "-B", "-c", RUN, inputs, *commands],
            cwd=TIERS,
            env=os.environ | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def finish(self, *commands, inputs="a"):
        run = self.start(*commands, inputs=inputs)
        return run.communicate(timeout=300)[0], run.returncode

    def count(self):
        return len((self.room / "count").read_text())

    def interrupt_and_resume(self, number):
        run = self.start(COUNT, HANG)
        while not (self.room / "pid").exists():
            self.assertIsNone(run.poll())
            time.sleep(0.02)
        os.killpg(run.pid, number)
        first = run.communicate(timeout=300)[0]
        self.assertFalse(
            Path("/proc", (self.room / "pid").read_text().strip()).exists()
        )
        second, code = self.finish(COUNT, HANG)
        self.assertEqual((code, self.count()), (0, 1), second)
        self.assertEqual(first.split()[0], second.split()[0], "the seed has changed")
        self.finish(COUNT, HANG)
        self.assertEqual(self.count(), 2, "a finished run was resumed")

    def test_an_interrupted_run_leaves_no_process_and_resumes(self):
        self.interrupt_and_resume(signal.SIGINT)

    def test_a_killed_run_does_so_too(self):
        self.interrupt_and_resume(signal.SIGKILL)

    def test_a_pass_on_repetition_is_flaky(self):
        once = "! mkdir $ROOM/tried"
        self.assertEqual(self.finish(COUNT, once)[1], 1)
        output, code = self.finish(COUNT, once)
        self.assertIn("job 1 is flaky", output)
        self.assertEqual((code, self.count()), (1, 1))

    def test_verdicts_end_with_a_change_of_the_code(self):
        self.finish(COUNT, "false")
        self.assertEqual(
            (self.finish(COUNT, "true", inputs="b")[1], self.count()), (0, 2)
        )

    def test_the_longest_job_goes_first(self):
        (self.room / "test-runs").mkdir()
        (self.room / "test-runs/times.json").write_text('{"job 0": 1, "job 1": 9}')
        self.assertEqual(self.finish("[ -e $ROOM/count ]", COUNT)[1], 0)


if __name__ == "__main__":
    unittest.main()
