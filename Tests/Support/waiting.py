"""Polls until a condition holds."""
import time


def waiter(seconds, pause=0.05):
    """Returns a `wait_for` with this default timeout and this pause between polls."""
    def wait_for(condition, seconds=seconds, what="the condition", *, describe=lambda: "", connection=None):
        """Returns the first true value of `condition`, and meanwhile serves the pika `connection`.

        `describe` adds details to the failure after a timeout.
        """
        deadline = time.monotonic() + seconds
        while not (found := condition()):
            assert time.monotonic() < deadline, f"waited {seconds} s for {what}\n{describe()}"
            if connection:
                connection.process_data_events(time_limit=pause)
            else:
                time.sleep(pause)
        return found

    return wait_for


wait_for = waiter(30)
