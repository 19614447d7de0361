"""Background jobs run one per kind at a time, and concurrent requests share a run."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from distinv.server.background_jobs import BackgroundJobs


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
