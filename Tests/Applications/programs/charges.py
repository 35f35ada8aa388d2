"""
usage: charges.py correct | acknowledges_first | not_idempotent   A worker that notes each job in the file `charges`.
       charges.py test                                            Its test: sends 300 jobs, and checks that file.
"""
import collections
import os
import pathlib
import sys
import time

import pika
from waiting import wait_for

role, charges = sys.argv[1], pathlib.Path("charges")
charges.touch()
parameters = pika.URLParameters(os.environ["AMQP_URL"])
parameters.client_properties = {"connection_name": role}
channel = pika.BlockingConnection(parameters).channel()
channel.queue_declare("jobs", durable=True)

if role == "test":
    channel.confirm_delivery()
    for job in range(300):
        channel.basic_publish("", "jobs", f"{job}", pika.BasicProperties(delivery_mode=2))
    wait_for(lambda: "299" in charges.read_text().split(), 120, connection=channel.connection)
    counts = collections.Counter(charges.read_text().split())
    print(f"{300 - len(counts)} never charged, {sum(count > 1 for count in counts.values())} charged twice")
    sys.exit(len(counts) != 300 or counts.total() != 300)

channel.basic_qos(prefetch_count=1)
for method, _, body in channel.consume("jobs"):
    if role == "acknowledges_first":
        channel.basic_ack(method.delivery_tag)
    time.sleep(0.02)  # The work.
    if role == "not_idempotent" or body.decode() not in charges.read_text().split():
        with charges.open("ab", buffering=0) as file:
            file.write(body + b"\n")
    if role != "acknowledges_first":
        channel.basic_ack(method.delivery_tag)
