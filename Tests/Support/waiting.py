"""Polls until a condition holds."""
import threading
import time

_poll = threading.local()


def note_costly_poll():
    """Marks the current poll as costly, so that `wait_for` backs off. For helpers that start a process or use HTTP."""
    _poll.is_costly = True


def waiter(seconds, pause=0.05, costly_pause=0):
    """Returns a `wait_for` with this default timeout and this pause between polls.

    After a costly poll, the pause grows with the time already waited, up to `costly_pause`.
    """
    def wait_for(condition, seconds=seconds, what="the condition", *, describe=lambda: "", connection=None):
        """Returns the first true value of `condition`, and meanwhile serves the pika `connection`.

        `describe` adds details to the failure after a timeout.
        """
        began = time.monotonic()
        deadline = began + seconds
        _poll.is_costly = False
        while not (found := condition()):
            assert time.monotonic() < deadline, f"waited {seconds} s for {what}\n{describe()}"
            if connection:
                connection.process_data_events(time_limit=pause)
            elif _poll.is_costly:
                time.sleep(max(pause, min(costly_pause, (time.monotonic() - began) / 4)))
            else:
                time.sleep(pause)
            _poll.is_costly = False
        return found

    return wait_for


wait_for = waiter(30)
