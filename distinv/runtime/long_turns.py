"""Send signs of life whenever the store reports work in a turn that has become long."""

from collections.abc import Callable

from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.startup import RuntimeContext
from distinv.server.signs_of_life import signs_of_life
from distinv.server.store.machine import Machine


class LongTurns:
    """Receives the reports of `distinv._util.long_work.signs_of_life` during a driver's turns."""

    def __init__(self, context: RuntimeContext, clock: Callable[[], int]) -> None:
        self._context = context
        self._clock = clock
        self._interval_us = context.plan.config.timing.heartbeat_us
        self._sent_at = 0
        self.started_at = 0
        """Time at which the current turn began. The driver sets it."""
        self.machine: Machine | None = None
        """The machine that was last passed to `watch`."""
        self.failure: Exception | None = None
        """An error from sending, which the driver must raise after the turn."""

    def watch(self, machine: Machine) -> None:
        """Make a newly opened store report its work."""
        self.machine = machine
        if isinstance(machine, StateMachine):
            machine.report_sql_work()

    def on_work(self) -> None:
        """Send signs of life if this turn has sent none for a heartbeat interval."""
        now = self._clock()
        if now < max(self.started_at, self._sent_at) + self._interval_us:
            return
        self._sent_at = now
        try:
            datagrams = signs_of_life(self._context.engine, self.started_at, now)
            if datagrams:
                self._context.transport.send(datagrams)
        except Exception as error:
            self.failure = error  # Raising it here would abort the command, and blame the store.
