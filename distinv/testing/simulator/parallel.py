"""Spreads independent simulations over several processes."""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

from distinv.plugins.references import LOADED, load_choice


def map_in_processes[Task, Result](
    run: Callable[[Task], Result], tasks: Sequence[Task], jobs: int | None
) -> Iterator[Result]:
    """Yield the results in the order of the tasks. If `jobs` is None, use a process per core."""
    if jobs == 1:
        yield from map(run, tasks)
        return
    # The default, a fork server, fails if the path of the temporary directory is long.
    context = get_context("spawn")
    with ProcessPoolExecutor(jobs or None, context, _load_plugins, (list(LOADED),)) as workers:
        try:
            yield from workers.map(run, tasks)
        except BaseException:
            workers.shutdown(wait=False, cancel_futures=True)
            raise


def _load_plugins(references: list[tuple[str, str]]) -> None:
    """Load, in a worker, the code that its parent's command line has named."""
    for kind, choice in references:
        load_choice(kind, choice)
