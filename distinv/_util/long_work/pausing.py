"""Long work that can pause, so that a server can answer other requests in between."""

from collections.abc import Generator

type Steps[T] = Generator[None, None, T]
"""A generator that yields after every few milliseconds of work, and returns the work's result."""


class Stepwise[T]:
    """A function whose work can be done in advance, by iterating over `steps`.

    The iteration never raises. Calling the function does the remaining steps, and then returns the
    work's result or raises its error. Close `steps` to abandon the work.
    """

    _result: T

    def __init__(self, work: Steps[T]) -> None:
        self._error: Exception | None = None
        self.steps = self._recording(work)

    def __call__(self) -> T:
        for _ in self.steps:
            pass
        if self._error is not None:
            raise self._error
        return self._result

    def _recording(self, work: Steps[T]) -> Steps[None]:
        try:
            self._result = yield from work
        except Exception as error:
            self._error = error
