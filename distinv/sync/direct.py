"""Commands and queries that start on the caller's thread. See `distinv.client.lending`.

A call takes one of three paths, with the same result:

- The caller borrows the idle session, and completes the call without the event loop.
- The caller begins the call, and the loop takes it over. The caller waits for the loan's future.
- The session cannot be borrowed. Nothing has been sent, and the whole call runs in the loop.

The methods are `async` only to fit `Route`. They block, and never suspend.
"""

from contextlib import suppress
from functools import partial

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

_NOT_SENT = ConfigError("the call was not sent")
"""Ends an attempt without putting its key in doubt. No caller sees this error."""


@frozen
class DirectCalls:
    """A blocking `Route` for the calls of `backend`, which runs in `loop`."""

    backend: ClientBackend
    loop: LoopThread

    async def exchange[T](self, call: Call[T], timeout: Timeout, trace: bytes = b"") -> T:
        """Send a command and return its result, on this thread if the session is free."""
        backend = self.backend
        lender = self._free_lender()
        if lender is not None:
            body = call.encode()
            deadline = backend.deadline(timeout)
            key = call.idempotency_key
            attempt = Attempt(backend.attempts, key) if key else None
            loan = Loan(
                # As in `ClientBackend.begin`, the session is not given the key.
                lambda session, now: session.submit(body, now, deadline, None, trace),
                is_command=True,
                attempt=attempt,
            )
            completion = self._complete(lender, loan)
            if completion is not None:
                return await backend.conclude(call, completion, attempt, deadline, self)
        return self.loop.call(lambda: backend.exchange(call, timeout, trace))

    async def confirm(self, rejection: RejectionError, attempt: Attempt, deadline: int) -> None:
        """Raise OutcomeUnknown if another attempt with the rejected call's key may take effect."""
        if attempt.entry.events <= 1:
            return  # There is no other attempt with this key, so the loop need not be woken.
        try:
            self.loop.call(self.backend.confirm, rejection, attempt, deadline)
        except ConfigError as error:  # The client was closed before it could find out.
            raise still_unknown(attempt.key, error) from error

    async def query[T](self, prepared: PreparedQuery[T]) -> T:
        """Run a query and return its result, on this thread if the session is free."""
        lender = self._free_lender()
        if lender is not None:
            deadline, linearizable, min_seq, may_extend = self.backend.read_options(prepared)
            body = prepared.encode()
            loan = Loan(
                lambda session, now: session.query(
                    body,
                    now,
                    deadline,
                    linearizable=linearizable,
                    min_seq=min_seq,
                    may_extend=may_extend,
                    is_cheap=prepared.query.is_cheap,
                )
            )
            completion = self._complete(lender, loan)
            if completion is not None:
                if completion.error is not None:
                    raise completion.error
                assert completion.value is not None
                return prepared.value(completion.value)
        return self.loop.call(lambda: self.backend.query(prepared))

    def _free_lender(self) -> Lender | None:
        starter = self.backend.watch_starter
        if starter.unstarted or starter.waiting_commands:
            return None  # Only the loop starts watches.
        return self.loop.free_lender()

    def _complete(self, lender: Lender, loan: Loan) -> Completion | None:
        """Return the completion of a call, or None if it has not begun and must run in the loop.

        The loan's attempt is ended on every path. Otherwise, its key would count as in flight
        forever.
        """
        attempt = loan.attempt
        try:
            if attempt is not None:
                attempt.owner.register(attempt)
            completion = lender.run(loan)
            if completion is not None:
                if attempt is not None:
                    attempt.owner.end(attempt, None)
                return completion
            self._wait_for_loop(loan)
            if loan.future is not None:
                return loan.future.result()  # The driver has ended the attempt.
            if attempt is not None:
                attempt.owner.end(attempt, _NOT_SENT)
            return None
        except BaseException:  # A signal handler has raised, for example on Ctrl-C.
            loan.is_returned = True  # The interruption may have kept `run` from setting this.
            self.loop.start_task_soon(partial(_end_attempt, loan))
            raise

    def _wait_for_loop(self, loan: Loan) -> None:
        """Wake the loop so that it ends the loan, and wait for the call if the loop continues it.

        The loop runs the job only after it has reclaimed the session, when `loan.future` is final.
        It awaits the job's result if that is a future.
        """
        with suppress(ConfigError):  # Closing the client also completes the future.
            self.loop.call(lambda: loan.future)


async def _end_attempt(loan: Loan) -> None:
    """End the attempt of an interrupted call, unless the loop continues that call.

    This runs in the loop, because only there is it known whether the call was taken over.
    """
    if loan.attempt is not None and loan.future is None:
        loan.attempt.owner.end(loan.attempt, None)
