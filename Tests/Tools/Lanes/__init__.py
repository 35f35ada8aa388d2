"""The program behind Tests/run. It needs only the standard library of Python 3.10."""
