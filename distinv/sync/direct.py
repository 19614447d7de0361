"""Commands and queries that start on the caller's thread. See `distinv.client.lending`."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TypeVar

from attrs import frozen

from distinv.api.arguments import Timeout
from distinv.api.calls import Call
from distinv.api.query_builders import PreparedQuery
from distinv.api.values import RejectionError
from distinv.client.attempts import Attempt, still_unknown
from distinv.client.backend import ClientBackend
from distinv.client.lending import Lender, Loan
from distinv.client.loop_thread import LoopThread
from distinv.client.open_calls import Completion
from distinv.errors import ConfigError

T = TypeVar("T")
_NOT_SENT = ConfigError("the call was not sent")


@frozen
class DirectCalls:
    """A blocking `Route` for the calls of `backend`, which runs in `loop`."""

    backend: ClientBackend
    loop: LoopThread

    async def exchange(self, call: Call[T], timeout: Timeout, trace: bytes = b"") -> T:
        backend, key = self.backend, call.idempotency_key
        if lender := self.loop.free_lender():
            body, deadline = call.encode(), backend.deadline(timeout)
            attempt = Attempt(backend.attempts, key) if key else None
            loan = Loan(
                lambda session, now: session.submit(body, now, deadline, None, trace),
                is_command=True,
                attempt=attempt,
            )
            if (completion := self._complete(lender, loan)) is not None:
                return await backend.conclude(call, completion, attempt, deadline, self)
        return self.loop.call(lambda: backend.exchange(call, timeout, trace))

    async def confirm(self, rejection: RejectionError, attempt: Attempt, deadline: int) -> None:
        if attempt.entry.events > 1:  # Otherwise, there is no other attempt with this key.
            try:
                self.loop.call(self.backend.confirm, rejection, attempt, deadline)
            except ConfigError as error:
                raise still_unknown(attempt.key, error) from error

    async def query(self, prepared: PreparedQuery[T]) -> T:
        if lender := self.loop.free_lender():
            deadline, linearizable, min_seq = self.backend.read_options(prepared)
            body = prepared.encode()
            loan = Loan(
                lambda session, now: session.query(
                    body, now, deadline, linearizable=linearizable, min_seq=min_seq
                )
            )
            if (completion := self._complete(lender, loan)) is not None:
                if completion.error is not None:
                    raise completion.error
                assert completion.value is not None
                return prepared.value(completion.value)
        return self.loop.call(lambda: self.backend.query(prepared))

    def _complete(self, lender: Lender, loan: Loan) -> Completion | None:
        """Return the completion of a call, or None if the session could not be borrowed."""
        attempt = loan.attempt
        try:
            if attempt is not None:
                attempt.owner.register(attempt)
            completion = lender.run(loan)
            if completion is None:
                with suppress(ConfigError):  # Closing the client also completes the future.
                    self.loop.call(lambda: loan.future)
                if loan.future is not None:
                    return loan.future.result()
            if attempt is not None:
                attempt.owner.end(attempt, _NOT_SENT if completion is None else None)
            return completion
        except BaseException:
            loan.is_returned = True
            self.loop.start_task_soon(partial(_end_attempt, loan))
            raise


async def _end_attempt(loan: Loan) -> None:
    """End the attempt of an interrupted call, unless the loop continues that call."""
    if loan.attempt is not None and loan.future is None:
        loan.attempt.owner.end(loan.attempt, None)
