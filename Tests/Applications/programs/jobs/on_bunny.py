"""The shop's programs on Bunny, whose publisher does not resend."""
import json
import pathlib
import re
import subprocess
import sys

shop = pathlib.Path(__file__).parent.parent / "shop"
output = subprocess.check_output(
    [sys.executable, shop / "check.py", sys.argv[1], "acknowledges", "ruby", shop / "on_bunny.rb"], text=True)
missing, jobs = map(int, re.search(r"(\d+) of (\d+) orders never arrived", output).groups())
print(json.dumps({"jobs": jobs, "done": jobs - missing, "missing": missing}))
