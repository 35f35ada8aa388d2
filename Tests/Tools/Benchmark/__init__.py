"""The program behind Tests/benchmark. docs/benchmarks.md describes its method.

The impairments have limits. On a slow disk, concurrent syncs overlap, and the bandwidth stays that of the real disk.
The network delay adds a wake-up and a few system calls to each packet. A partitioned node is still reachable by its
clients. The bytes written include pages that were deleted before they reached the disk.
"""
