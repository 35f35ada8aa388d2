"""What the commands that print a measurement say about the kind of build."""
import re


def names_the_build(output):
    """Whether the output names the broker's kind of build, and the way to a faster one unless it is a full build."""
    return re.search(
        r"The broker is a (full build\.|(quick|demo|debug) build, [^']* 'Cluster/build --\w+' makes a faster one\.)",
        " ".join(output.split()))
