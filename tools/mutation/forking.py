"""Run collected tests in a forked process, so that a mutant leaves nothing behind."""

import multiprocessing
from collections.abc import Callable

import pytest
from _pytest.runner import runtestprotocol


class Died(Exception):
    """The process ended without a result. A negative `status` is a signal."""

    def __init__(self, status: int | None) -> None:
        super().__init__(f"the forked process ended with status {status}")
        self.status = status


def in_child[T](function: Callable[[], T]) -> T:
    """Call `function` in a forked process, and return its result."""
    context = multiprocessing.get_context("fork")
    receiver, sender = context.Pipe(duplex=False)
    child = context.Process(target=lambda: sender.send(function()))
    child.start()
    sender.close()
    try:
        result: T = receiver.recv()
    except EOFError:
        child.join()
        raise Died(child.exitcode) from None
    finally:
        receiver.close()
        child.kill()  # A failed test may have left a thread running.
        child.join()
    return result


def passes(test: pytest.Item, following: pytest.Item | None) -> bool:
    """Run a test through pytest's hook, whose wrappers apply marks such as `filterwarnings`."""
    return bool(test.ihook.pytest_runtest_protocol(item=test, nextitem=following))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool:
    """Return whether a test passes, instead of printing its result."""
    reports = runtestprotocol(item, log=False, nextitem=nextitem)
    return not any(report.failed for report in reports)
