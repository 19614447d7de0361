"""Simulation campaigns: resumable runs of many seeds, with a replay command for each failure."""

import hashlib
import itertools
import json as json_module
import os
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path

import msgspec

import distinv
from distinv._util.platforms import command_line
from distinv.errors import ConfigError
from distinv.testing.simulator.faults.kinds import KINDS
from distinv.testing.simulator.injected_bugs import INJECTED_BUGS
from distinv.testing.simulator.parallel import map_in_processes
from distinv.testing.simulator.pictures.recording import Recording
from distinv.testing.simulator.plan import Plan, draw_plan
from distinv.testing.simulator.schedules import SCHEDULES
from distinv.testing.simulator.simulation import Outcome, simulate

CHUNK = 20
"""Number of seeds that a worker process runs and records as one unit."""


FRESH = 100
"""Number of seeds to run by default."""
PER_SECOND = 1_000
"""Number of seeds reserved for each second of Unix time.

By default, a campaign's seeds begin at its start time multiplied by this number, so campaigns that
start in different seconds use different seeds.
"""


def fresh_seeds(time_s: int) -> range:
    """Return a range of seeds based on the current time, so that each campaign tests new runs."""
    first = time_s * PER_SECOND
    return range(first, first + FRESH)


class Failed(msgspec.Struct, frozen=True):
    seed: int
    failure: str
    again: str
    """The command line that reproduces the failure."""


class ChunkResult(msgspec.Struct, frozen=True):
    """Results for the seeds from `first` to `last`, inclusive."""

    first: int
    last: int
    events: int
    commands: int
    reads: int
    leaderships: int
    seconds: float
    """Time that the worker process took."""
    failed: tuple[Failed, ...]
    began: dict[str, int]
    """Number of faults injected, by class name."""
    drawn: int
    """Total number of faults in the plans."""
    digest: str
    """Digest of all events. Two versions of the code with the same digest behave identically."""
    witnessed_reads: int = 0

    @property
    def seeds(self) -> int:
        return self.last - self.first + 1


class Variant(msgspec.Struct, frozen=True):
    """The options that apply to every seed. An unknown bug or schedule raises ConfigError."""

    injected_bug: str | None
    schedule: str | None

    def __post_init__(self) -> None:
        for kind, name, known in (
            ("bug", self.injected_bug, INJECTED_BUGS),
            ("schedule", self.schedule, SCHEDULES),
        ):
            if name is not None and name not in known:
                raise ConfigError(f"unknown {kind} {name!r}; choose from {', '.join(known)}")

    def draw(self, seed: int) -> Plan:
        return SCHEDULES[self.schedule].draw(seed) if self.schedule else draw_plan(seed)

    def simulate(
        self, seed: int, plan: Plan, trace: bool = False, recording: Recording | None = None
    ) -> Outcome:
        schedule = SCHEDULES[self.schedule] if self.schedule else None
        with INJECTED_BUGS[self.injected_bug]() if self.injected_bug else nullcontext():
            return simulate(
                seed, plan=plan, trace=trace, schedule=schedule, recording=recording, strict=True
            )

    def replay_command(self, seed: int, options: Sequence[str]) -> str:
        """Return the command line that reruns a seed and prints its trace."""
        schedule = [f"--schedule {self.schedule}"] if self.schedule else []
        bug = [f"--inject-bug {self.injected_bug}"] if self.injected_bug else []
        return " ".join([f"distinv simulate --seed {seed} --trace", *schedule, *bug, *options])


class _Header(msgspec.Struct, frozen=True):
    """The header line of a record file."""

    version: str
    injected_bug: str | None
    schedule: str | None
    settings: tuple[str, ...] = ()


class Record:
    """A JSON Lines file with the results of the seeds that this version of the code has run."""

    def __init__(self, path: Path | None, header: _Header) -> None:
        """Load or create the file. Raise ConfigError if it is invalid or its header differs."""
        self._path = path
        self.done: dict[int, ChunkResult] = {}
        if path is None:
            return
        if not path.exists():
            self._write(header)
            return
        try:
            whole, torn = _split_torn(path.read_bytes())
            if not whole and not msgspec.json.encode(header).startswith(torn):
                raise ValueError("the header line is missing")
            found = msgspec.json.decode(whole[0], type=_Header) if whole else header
            if found == header:
                for line in whole[1:]:
                    done = msgspec.json.decode(line, type=ChunkResult)
                    self.done[done.first] = done
        except (OSError, ValueError) as problem:
            raise ConfigError(f"{path} is not a campaign record: {problem}") from None
        if found != header:
            raise ConfigError(
                f"cannot reuse the results in {path}, because they were recorded with different "
                "code or options; choose a new file"
            )
        if torn:
            self._cut_to(sum(len(line) + 1 for line in whole))
        if not whole:
            self._write(header)

    def add(self, done: ChunkResult) -> None:
        self.done[done.first] = done
        if self._path is not None:
            self._write(done)

    def _cut_to(self, size_bytes: int) -> None:
        """Truncate a torn last line, so that the next write starts on a new line."""
        assert self._path is not None
        try:
            os.truncate(self._path, size_bytes)
        except OSError as problem:
            raise ConfigError(f"cannot write {self._path}: {problem}") from None

    def _write(self, line: msgspec.Struct) -> None:
        assert self._path is not None
        try:
            with self._path.open("ab") as file:
                file.write(msgspec.json.encode(line) + b"\n")
        except OSError as problem:
            raise ConfigError(f"cannot write {self._path}: {problem}") from None


def _split_torn(data: bytes) -> tuple[list[bytes], bytes]:
    """Split a record file into its complete lines and a torn last line, which may be empty.

    A killed process or a full disk can leave a torn line.
    """
    *whole, torn = data.split(b"\n")
    if len(whole) > 1 and not torn and not _is_json(whole[-1]):
        torn = whole.pop()
    return whole, torn


def _is_json(line: bytes) -> bool:
    try:
        msgspec.json.decode(line)
    except msgspec.DecodeError:
        return False
    return True


def code_version() -> str:
    """Return a hash of the package's source code, to detect results saved by other versions."""
    digest = hashlib.blake2b(digest_size=8)
    root = Path(distinv.__file__).parent
    for path in sorted(root.rglob("*.py")):
        digest.update(f"{path.relative_to(root)}\n".encode())
        digest.update(path.read_bytes())
    return digest.hexdigest()


def _digest_of(digests: Iterable[str]) -> str:
    return hashlib.blake2b("".join(digests).encode(), digest_size=8).hexdigest()


def _run_chunk(variant: Variant, settings: Sequence[str], seeds: range) -> ChunkResult:
    started = time.perf_counter()
    runs = [variant.simulate(seed, variant.draw(seed).changed(settings)) for seed in seeds]
    options = [command_line(["--set", setting]) for setting in settings]
    struck = [each.plan.faults[number] for each in runs for number in each.struck]
    return ChunkResult(
        first=seeds[0],
        last=seeds[-1],
        events=sum(each.events for each in runs),
        commands=sum(each.commands for each in runs),
        reads=sum(each.reads for each in runs),
        leaderships=sum(each.ballots for each in runs),
        seconds=time.perf_counter() - started,
        failed=tuple(
            Failed(each.seed, each.failure, variant.replay_command(each.seed, options))
            for each in runs
            if each.failure
        ),
        began=dict(Counter(type(fault).__name__ for fault in struck)),
        drawn=sum(len(each.plan.faults) for each in runs),
        digest=_digest_of(each.digest for each in runs),
        witnessed_reads=sum(each.witnessed_reads for each in runs),
    )


def _chunks(seeds: range) -> list[range]:
    """Split the seeds into chunks at multiples of `CHUNK`.

    Fixed boundaries let two overlapping seed ranges reuse each other's results.
    """
    cuts = [seeds.start, *range((seeds.start // CHUNK + 1) * CHUNK, seeds.stop, CHUNK), seeds.stop]
    return [range(first, last) for first, last in itertools.pairwise(cuts)]


def run(
    *,
    seeds: range,
    jobs: int | None = None,
    injected_bug: str | None = None,
    schedule: str | None = None,
    settings: Sequence[str] = (),
    record: Path | None = None,
    first_failure: bool = False,
    json: bool = False,
) -> int:
    """Run the seeds, print the results, and return the exit status (1 if any seed fails).

    Args:
        injected_bug: Name of a bug to inject, from `injected_bugs.INJECTED_BUGS`.
        schedule: Name of a scenario to run instead of random faults, from `schedules.SCHEDULES`.
        settings: Settings to apply to every plan, such as "multicast=group".
        record: File in which to save the results. Seeds with a saved result are not run again.
        first_failure: Whether to stop after the first chunk of seeds that contains a failure.

    Raises:
        ConfigError: The bug, schedule or setting is unknown, or the record file does not match.
    """
    variant = Variant(injected_bug, schedule)
    draw_plan(0).changed(settings)
    record_file = Record(record, _Header(code_version(), injected_bug, schedule, tuple(settings)))
    kept: list[ChunkResult] = []
    todo: list[range] = []
    for chunk in _chunks(seeds):
        done = record_file.done.get(chunk[0])
        if done is not None and done.last == chunk[-1]:
            kept.append(done)
        else:
            todo.append(chunk)
    started = time.perf_counter()
    results: list[ChunkResult] = []
    run_chunk = partial(_run_chunk, variant, settings)
    for done in map_in_processes(run_chunk, todo, jobs):
        record_file.add(done)
        results.append(done)
        if not json:
            _print_progress(done, sum(result.seeds for result in kept + results), seeds)
        if first_failure and done.failed:
            break
    summary = _summarize(kept, results, time.perf_counter() - started)
    if json:
        _print_json(summary, seeds)
    else:
        _print_text(summary)
    return 1 if summary.failed else 0


def _print_progress(done: ChunkResult, ran: int, seeds: range) -> None:
    for failed in done.failed:
        print(f"seed {failed.seed} fails: {failed.failure}", flush=True)
        print(f"  reproduce with: {failed.again}", flush=True)
    if ran % 500 == 0:
        print(f"{ran} of {len(seeds)} seeds", flush=True)


class _Summary(msgspec.Struct, frozen=True):
    """The totals of a campaign. They include saved results, but the rates do not."""

    seeds: int
    commands: int
    reads: int
    witnessed_reads: int
    leaderships: int
    faults_drawn: int
    faults_began: Counter[str]
    digest: str
    failed: list[Failed]
    run_now: int
    """Number of seeds that had no saved result."""
    seconds: float
    schedules_per_second: float
    events_per_second: float


def _summarize(saved: list[ChunkResult], new: list[ChunkResult], seconds: float) -> _Summary:
    """Add up the saved results and the new ones, which took `seconds` to run."""
    chunks = saved + new
    faults_began = Counter(dict.fromkeys(KINDS, 0))  # A kind that never began is listed too.
    failed: list[Failed] = []
    for chunk in chunks:
        faults_began.update(chunk.began)
        failed += chunk.failed
    # The digest must not depend on which results were saved.
    in_seed_order = sorted(chunks, key=lambda chunk: chunk.first)
    run_now = sum(chunk.seeds for chunk in new)
    return _Summary(
        seeds=sum(chunk.seeds for chunk in chunks),
        commands=sum(chunk.commands for chunk in chunks),
        reads=sum(chunk.reads for chunk in chunks),
        witnessed_reads=sum(chunk.witnessed_reads for chunk in chunks),
        leaderships=sum(chunk.leaderships for chunk in chunks),
        faults_drawn=sum(chunk.drawn for chunk in chunks),
        faults_began=faults_began,
        digest=_digest_of(chunk.digest for chunk in in_seed_order),
        failed=failed,
        run_now=run_now,
        seconds=seconds,
        schedules_per_second=run_now / seconds,
        events_per_second=sum(chunk.events for chunk in new) / seconds,
    )


def _print_json(summary: _Summary, seeds: range) -> None:
    report = {
        "verdict": "failed" if summary.failed else "ok",
        "range": f"{seeds.start}:{seeds.stop}",
        "seeds": summary.seeds,
        "commands": summary.commands,
        "reads": summary.reads,
        "witnessed_reads": summary.witnessed_reads,
        "leaderships": summary.leaderships,
        "faults_drawn": summary.faults_drawn,
        "faults_began": dict(summary.faults_began),
        "digest": summary.digest,
        "failed": msgspec.to_builtins(summary.failed),
        "run_now": summary.run_now,
        "seconds": round(summary.seconds, 2),
        "schedules_per_second": round(summary.schedules_per_second, 2),
        "events_per_second": round(summary.events_per_second),
    }
    print(json_module.dumps(report))


def _print_text(summary: _Summary) -> None:
    saved = summary.seeds - summary.run_now
    loaded = f" ({saved} loaded from saved results)" if saved else ""
    print(
        f"{summary.seeds} schedules{loaded}, {len(summary.failed)} failed; "
        f"{summary.schedules_per_second:.1f} schedules/s, "
        f"{summary.events_per_second:,.0f} events/s; {summary.commands:,} commands and "
        f"{summary.reads:,} reads checked ({summary.witnessed_reads:,} through a witness), "
        f"{summary.leaderships:,} leader terms"
    )
    if summary.faults_drawn:
        began = summary.faults_began
        kinds = ", ".join(f"{kind} {count:,}" for kind, count in began.items())
        print(f"{began.total():,} of {summary.faults_drawn:,} faults injected: {kinds}")
    print(
        f"digest {summary.digest} (compare digests to check that two code versions behave "
        "identically)"
    )
