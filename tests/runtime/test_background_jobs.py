"""Background jobs run one per kind at a time, and concurrent requests share a run."""

from collections.abc import Callable
from itertools import count
from typing import Any

import anyio
import pytest

from distinv._util.long_work.pausing import Steps, Stepwise
from distinv.runtime import workers
from distinv.server.background_jobs import RUNNING_MAX, BackgroundJobs


def noting(answers: list[tuple[str, Any, int]], who: str) -> Callable[[Any, int], None]:
    return lambda result, now: answers.append((who, result, now))


def test_requests_that_arrive_during_a_job_are_combined_into_one_new_job() -> None:
    jobs = BackgroundJobs(limit=10)
    answers: list[tuple[str, Any, int]] = []
    started: list[bytes] = []

    def start(kind: bytes) -> Callable[[], Any]:
        started.append(kind)
        return lambda: len(started)

    assert jobs.take(start) == []
    jobs.request(b"digest", noting(answers, "first"))
    jobs.request(b"digest", noting(answers, "second"))
    jobs.request(b"other", noting(answers, "third"))
    digest, other = jobs.take(start)
    jobs.request(b"digest", noting(answers, "late"))
    assert jobs.take(start) == []
    digest.finish(digest.run(), 100)
    assert answers == [("first", 2, 100), ("second", 2, 100)]
    (again,) = jobs.take(start)
    assert started == [b"digest", b"other", b"digest"]
    again.finish(again.run(), 200)
    other.finish("done", 300)
    assert answers[2:] == [("late", 3, 200), ("third", "done", 300)]


def test_failed_job_calls_no_callback_and_can_be_retried() -> None:
    jobs = BackgroundJobs(limit=1)
    answers: list[tuple[str, Any, int]] = []
    jobs.request(b"digest", noting(answers, "first"))
    (job,) = jobs.take(lambda kind: lambda: None)
    job.fail()
    assert jobs.request(b"digest", noting(answers, "again"))
    (job,) = jobs.take(lambda kind: lambda: None)
    job.finish(7, 1)
    assert answers == [("again", 7, 1)]


def test_job_requests_over_the_limit_are_rejected() -> None:
    jobs = BackgroundJobs(limit=1)
    assert jobs.request(b"digest", lambda result, now: None)
    assert not jobs.request(b"digest", lambda result, now: None)
    (job,) = jobs.take(lambda kind: lambda: None)
    job.finish(job.run(), 1)
    assert jobs.request(b"digest", lambda result, now: None)


def test_jobs_beyond_the_maximum_wait_and_hear_of_the_progress_of_the_others() -> None:
    jobs = BackgroundJobs(limit=10)
    reports: list[int] = []
    for kind in range(RUNNING_MAX):
        jobs.request(bytes(kind), noting([], ""))
    jobs.request(b"last", noting([], ""), reports.append)
    first, *_ = jobs.take(lambda kind: lambda: kind)
    for now in (1, 2, 200_000):
        first.on_progress(now)
    assert reports == [1, 200_000]
    assert jobs.take(lambda kind: lambda: kind) == []
    first.finish(None, 200_000)
    assert [job.run() for job in jobs.take(lambda kind: lambda: kind)] == [b"last"]


@pytest.mark.anyio
async def test_stepwise_jobs_finish_and_let_a_busy_loop_run_between_all_slices(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(workers, "monotonic_us", count(0, workers.SATURATED_SLICE_MAX_US).__next__)
    events: list[str] = []
    reports: list[int] = []

    def work() -> Steps[None]:
        for _ in range(5):
            events.append("step")
            yield

    jobs = BackgroundJobs(limit=10)
    for kind in (b"a", b"b", b"c"):
        jobs.request(kind, noting([], ""), reports.append)
    pool = workers.Workers(inline=False, poll_us=1)
    async with anyio.create_task_group() as group:
        for job in jobs.take(lambda kind: Stepwise(work())):
            group.start_soon(pool.complete, job)
        while events.count("step") < 15:
            events.append("sale")
            await anyio.lowlevel.checkpoint()
    assert "step step" not in " ".join(events)
    assert reports


@pytest.mark.anyio
async def test_long_turns_do_not_starve_a_page(monkeypatch: pytest.MonkeyPatch) -> None:
    """A client of 0.4.0 gets no reports of progress, and gives up after 10 seconds."""
    now_us = 0
    monkeypatch.setattr(workers, "monotonic_us", lambda: now_us)
    steps_left = 40

    def page() -> Steps[None]:
        nonlocal now_us, steps_left
        while steps_left:
            now_us += 5_000
            steps_left -= 1
            yield

    jobs = BackgroundJobs(limit=1)
    jobs.request(b"page", noting([], ""))
    (job,) = jobs.take(lambda kind: Stepwise(page()))
    async with anyio.create_task_group() as group:
        group.start_soon(workers.Workers(inline=False, poll_us=1).complete, job)
        while steps_left:
            now_us += 400_000
            await anyio.lowlevel.checkpoint()
    assert now_us < 5_000_000
