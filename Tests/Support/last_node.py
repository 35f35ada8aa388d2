"""Recovers the local cluster from its last node, which is node 3 by default."""
import subprocess

from data_directories import directory
from local_cluster import connect
from single import BINARY


def recover(*arguments, code=0, node=3):
    done = subprocess.run(
        [BINARY, "recover", directory(node), *map(str, arguments)], input="", capture_output=True, text=True,
        timeout=120, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done


def count(queue):
    connection = connect(3)
    found = connection.channel().queue_declare(queue, passive=True).method.message_count
    connection.close()
    return found
