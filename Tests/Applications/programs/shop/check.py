"""
usage: check.py PUBLISHER CONSUMER COMMAND...

Runs the command twice, with each of the two roles as its last argument, and prints how many orders never arrived. Each
program beside this file takes these roles:

  resends, logs_failures, ignores_confirms   Publish "order N" for 15 seconds, and print how many there were.
  acknowledges, never_acknowledges           Print each order that arrives.
"""
import os
import subprocess
import sys
import tempfile

from broker import Management, path
from waiting import wait_for

publishing, consuming, *command = sys.argv[1:]
nodes = [Management(url.removeprefix("http://")) for url in os.environ["MANAGEMENT_URLS"].split(",")]
queue = path("queues", "/", "orders")
nodes[0].put(queue, {"durable": True, "arguments": {"x-queue-type": "quorum", "x-delivery-limit": -1}})


def is_drained():
    for node in nodes:
        try:
            status, body = node.request("GET", queue)
        except OSError:
            continue
        if status == 200 and body["state"] == "running":
            return body["messages"] == 0
    return False


with tempfile.TemporaryFile("w+") as output, subprocess.Popen([*command, consuming], stdout=output) as consumer:
    try:
        count = int(subprocess.run([*command, publishing], stdout=subprocess.PIPE, check=True).stdout)
        if consuming == "acknowledges":
            wait_for(is_drained, 60)
    finally:
        consumer.kill()
    output.seek(0)
    missing = {f"order {number}\n" for number in range(count)} - set(output)
print(f"{len(missing)} of {count} orders never arrived")
