"""The program behind Tests/benchmark. docs/benchmarks.md describes its method."""
