"""Spreads independent simulations over several processes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from typing import TypeVar

_Task = TypeVar("_Task")
_Result = TypeVar("_Result")


def map_in_processes(
    run: Callable[[_Task], _Result], tasks: Sequence[_Task], jobs: int | None
) -> Iterator[_Result]:
    """Yield the results in the order of the tasks. If `jobs` is None, use a process per core."""
    if jobs == 1:
        yield from map(run, tasks)
        return
    with ProcessPoolExecutor(jobs or None) as workers:
        try:
            yield from workers.map(run, tasks)
        except BaseException:
            workers.shutdown(wait=False, cancel_futures=True)
            raise
