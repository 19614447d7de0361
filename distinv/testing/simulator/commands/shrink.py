"""Shrinking of a failing run to a small run with the same class of failure.

The run is first truncated at the failure. Faults are then removed in ever smaller groups (delta
debugging; Zeller and Hildebrandt, 2002), and each setting is tried at its simplest value. Any
change to the plan shifts the timing of all later events, so each candidate plan is tried with
several random streams before it is discarded.
"""

from collections.abc import Callable, Iterator

from attrs import evolve

from distinv.testing.simulator.plan import Plan
from distinv.testing.simulator.simulation import Outcome

RUNS_MAX = 400
STREAMS = 4

_SIMPLEST: dict[str, tuple[object, ...]] = {
    "clients": (1, 2),
    "callers": (1, 3),
    "servers": (3, 5),
    "loss": (0.0, 0.05),
    "duplicate": (0.0,),
    "cancel": (0.0,),
    "sealed": (False,),
    "tight": (False,),
    "skew_us": (0,),
    "rate_ppm": (0,),
    "slow_disk": (-1,),
    "election": ("bully", "ring"),
    "multicast": ("fanout",),
    "switching": (False,),
    "mixed": (False,),
    "connected": ("none",),
    "lacks_plugins": (-1,),
    "delay_us": (20,),
    "latency_us": (100,),
    "reaction_us": (60,),
    "sync_us": (300,),
    "starts_us": (1_000,),
    "payload_bytes": (1_200,),
    "heal_all": (True,),
    "setbacks": (0, 1),
    "misread": (0.0,),
    "check_us": (0,),
}


def failure_class(outcome: Outcome) -> str:
    """Return "safety", "liveness", "crash" or "situation", or "" if the run passed."""
    return outcome.failure.partition(":")[0]


class Shrinker:
    """Searches for a smaller plan that reproduces the failure in `failed`.

    `run` is called to execute each candidate plan. `found` is called with each smaller failing run
    and the number of runs so far. `best` holds the smallest failing run.
    """

    def __init__(
        self,
        failed: Outcome,
        run: Callable[[Plan], Outcome],
        *,
        runs_max: int = RUNS_MAX,
        found: Callable[[Outcome, int], object] = lambda outcome, runs: None,
    ) -> None:
        self._runs_max = runs_max
        self._run = run
        self._found = found
        self._class = failure_class(failed)
        self._whole = failed.plan
        self.best = failed
        self.numbers = tuple(range(len(failed.plan.faults)))
        """The remaining faults, by their positions in the original plan."""
        self.runs = 0

    def shrink(self) -> Outcome:
        """Return the smallest run found that has the same class of failure as the original."""
        self._cut_off()
        while self.runs < self._runs_max:
            before = self.best
            self._leave_out_faults()
            self._simplify()
            self._cut_off()
            if self.best is before:
                break
        return self.best

    # --- steps --------------------------------------------------------------------------------

    def _accept(self, plan: Plan, numbers: tuple[int, ...], streams: int = STREAMS) -> bool:
        """Try the plan with several random number streams. Keep it if the failure occurs again."""
        for stream in (plan.stream, *(each for each in range(streams) if each != plan.stream)):
            if self.runs >= self._runs_max:
                return False
            self.runs += 1
            outcome = self._run(evolve(plan, stream=stream))
            if failure_class(outcome) == self._class:
                self.best, self.numbers = outcome, numbers
                self._found(outcome, self.runs)
                return True
        return False

    def _cut_off(self) -> None:
        """Remove everything after the failure, since it cannot be the cause."""
        best = self.best
        end_us = best.healed_us or best.ended_us + 1_000
        numbers = tuple(each for each in self.numbers if self._whole.faults[each].at_us < end_us)
        plan = evolve(best.plan, duration_us=min(end_us, best.plan.duration_us))
        if numbers != self.numbers or plan != best.plan:
            self._accept(self._with(plan, numbers), numbers, streams=1)

    def _with(self, plan: Plan, numbers: tuple[int, ...]) -> Plan:
        return evolve(plan, faults=self._whole.only(numbers).faults)

    def _leave_out_faults(self) -> None:
        size = max(1, len(self.numbers) // 2)
        while self.numbers and self.runs < self._runs_max:
            at, smaller = 0, False
            while at < len(self.numbers):
                rest = self.numbers[:at] + self.numbers[at + size :]
                if self._accept(self._with(self.best.plan, rest), rest):
                    smaller = True
                else:
                    at += size
            if size == 1 and not smaller:
                return
            size = max(1, size // 2)

    def _simplify(self) -> None:
        for name, value in self._simpler():
            plan = evolve(self.best.plan, **{name: value})  # type: ignore[arg-type]
            self._accept(plan, self.numbers)

    def _simpler(self) -> Iterator[tuple[str, object]]:
        for name, values in _SIMPLEST.items():
            for number, value in enumerate(values):
                if getattr(self.best.plan, name) in values[: number + 1]:
                    break  # The setting is already at least this simple.
                yield name, value
