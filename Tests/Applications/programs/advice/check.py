"""
usage: check.py VARIANT,... COMMAND...

Runs one of the programs beside this file, until its correct variants have finished their first jobs without a gap.

A program gets the arguments "VARIANT publisher" and "VARIANT worker", and runs each on a connection of that name. The
publisher sends 0, 1, 2… to the queue VARIANT. The worker prints "VARIANT NUMBER" for each job that it has done, or has
found among the dead letters: one job in fifty always fails. These variants follow all the advice of `warren chaos run`:

  jobs       The queue loses its binding after job 10, so the next job is returned.
  long_job   Job 0 takes 25 seconds, which is longer than two heartbeats.
  calls      The publisher waits for each reply, and prints the number. The fourth reply is never sent.

Any other variant departs from one piece of advice, and is named after its finding.
"""
import os
import signal
import subprocess
import sys

COUNTS = {"jobs": 200, "long_job": 200, "calls": 50}
variants = sys.argv[1].split(",")
missing = {f"{variant} {number}" for variant in variants for number in range(COUNTS.get(variant, 0))}
names = [f"{variant} {role}" for variant in variants for role in ("worker", "publisher")]
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
with subprocess.Popen(sys.argv[2:] + names, stdout=subprocess.PIPE, text=True, start_new_session=True) as program:
    try:
        while missing and (line := program.stdout.readline()):
            missing.discard(line.strip())
    finally:
        os.killpg(program.pid, signal.SIGKILL)
        print(f"{len(missing)} jobs are missing", *sorted(missing)[:20], sep=", ")
