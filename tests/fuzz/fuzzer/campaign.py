"""Run fuzzing campaigns, and report each failure with a command that reproduces it."""

import json
import resource
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path

from attrs import define, field, frozen

from distinv.errors import ConfigError
from fuzz.fuzzer.registry import TARGETS, chosen
from fuzz.fuzzer.target import Fuzz, Target

SLOW_US = 3_000_000
"""CPU time limit for a single input, including the turns that it triggers."""
GROWTH_BYTES = 256 << 20
"""Allowed memory growth after the first seed. Each seed's state should be freed when it ends."""
SAMPLE_EVERY = 256
_RSS_UNIT_BYTES = 1_024  # Unit of ru_maxrss on Linux.


@define
class Report:
    """Results of fuzzing one target."""

    target: str
    inputs: int = 0
    seconds: float = 0.0
    """Time spent processing inputs, excluding their generation."""
    outcomes: Counter[str] = field(factory=Counter)
    slowest_us: int = 0
    slowest: str = ""
    """Description of the slowest input: its seed, number, size and first bytes."""
    sizes: dict[str, int] = field(factory=dict)
    """Largest observed size of each table."""
    peak_bytes: int = 0
    """Peak resident memory of the process."""
    failures: list[Failure] = field(factory=list)

    def add(self, other: Report) -> None:
        self.inputs += other.inputs
        self.seconds += other.seconds
        self.outcomes += other.outcomes
        self.peak_bytes = max(self.peak_bytes, other.peak_bytes)
        self.failures += other.failures
        if other.slowest_us > self.slowest_us:
            self.slowest_us, self.slowest = other.slowest_us, other.slowest
        self.note_sizes(other.sizes)

    def note_sizes(self, sizes: dict[str, int]) -> None:
        for name, size in sizes.items():
            self.sizes[name] = max(self.sizes.get(name, 0), size)


@frozen
class Failure:
    """A failure, with the inputs that reproduce it."""

    target: str
    seed: int
    number: int
    """Number of inputs processed for this seed, including the failing input."""
    problem: str
    inputs: tuple[bytes, ...]
    """The inputs that reproduce the failure.

    For a stateless target this is just the failing input. For a stateful target it includes all
    earlier inputs.
    """

    @property
    def rerun_command(self) -> str:
        return (
            f"PYTHONPATH=tests python -m fuzz.fuzzer --target {self.target} --seed {self.seed}"
            f" --datagrams {self.number}"
        )

    def write(self, directory: Path) -> Path:
        """Write a reproducer file: a line with the target and seed, then one hex line per input."""
        path = directory / f"fuzz-{self.target}-{self.seed}.hex"
        lines = [f"{self.target} {self.seed}", *(data.hex() or "-" for data in self.inputs)]
        directory.mkdir(parents=True, exist_ok=True)
        path.write_text("\n".join(lines) + "\n", "ascii")
        return path


def _peak_bytes() -> int:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * _RSS_UNIT_BYTES


def run_seed(name: str, seed: int, count: int) -> Report:
    """Run the first `count` inputs of a seed against the named target."""
    target = TARGETS[name]
    report = Report(name)
    fuzz = target.make(seed)
    fed: list[bytes] = []
    try:
        _feed(target, fuzz, seed, count, fed, report)
        fuzz.check()
        report.note_sizes(fuzz.sizes())
    except Exception as problem:  # Any exception is a finding.
        text = f"{type(problem).__name__}: {problem}"[:500]
        inputs = report.inputs
        report.failures.append(Failure(name, seed, inputs, text + _raised_at(problem), tuple(fed)))
    report.peak_bytes = _peak_bytes()
    return report


def _feed(
    target: Target, fuzz: Fuzz, seed: int, count: int, fed: list[bytes], report: Report
) -> None:
    # Wall-clock time includes other processes, but CPU time is slow to read, so it is sampled.
    outcomes, clock, spent_ns, slowest_ns = report.outcomes, time.perf_counter_ns, 0, 0
    cpu_ns = time.thread_time_ns()
    for number in range(1, count + 1):
        data = fuzz.generate()
        if not target.stateful:
            fed.clear()
        fed.append(data)
        report.inputs = number
        start = clock()
        outcomes[fuzz.feed(data)] += 1
        took = clock() - start
        spent_ns += took
        if took > slowest_ns:
            slowest_ns = took
            report.slowest_us = took // 1_000
            report.slowest = f"seed {seed}, input {number}, {len(data)} bytes: {data[:24].hex()}"
        report.seconds = spent_ns / 1e9
        if number % SAMPLE_EVERY == 0 or took > SLOW_US * 1_000:
            before_ns, cpu_ns = cpu_ns, time.thread_time_ns()
            assert took < SLOW_US * 1_000 or cpu_ns - before_ns < SLOW_US * 1_000, "too slow"
            report.note_sizes(fuzz.sizes())
        if number % target.check_every == 0 and number != count:
            fuzz.check()


def _raised_at(problem: BaseException) -> str:
    """Return the file and line where the exception was raised."""
    frame = traceback.extract_tb(problem.__traceback__)[-1]
    return f" ({'/'.join(Path(frame.filename).parts[-2:])}:{frame.lineno})"


def replay(path: Path) -> int:
    """Replay a reproducer file written by `Failure.write`, and return the exit status.

    Raise ConfigError if the file is not a valid reproducer.
    """
    target, seed, inputs = _read_reproducer(path)
    fuzz = target.make(seed)
    outcomes: Counter[str] = Counter()
    for number, data in enumerate(inputs, 1):
        outcomes[fuzz.feed(data)] += 1
        if number % target.check_every == 0:
            fuzz.check()
    fuzz.check()
    print(f"{target.name}, seed {seed}: {counted(outcomes)}; no failure")
    return 0


def _read_reproducer(path: Path) -> tuple[Target, int, list[bytes]]:
    try:
        first, *lines = path.read_text("ascii").splitlines() or [""]
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from error
    except UnicodeDecodeError:
        raise ConfigError(f"{path} is not a reproducer: expected lines of hex") from None
    name, _, seed = first.partition(" ")
    if name not in TARGETS or not seed.isdecimal():
        raise ConfigError(f"{path}:1: expected a target and a seed, such as 'insider 512'")
    inputs = []
    for number, line in enumerate(lines, 2):
        try:
            inputs.append(b"" if line == "-" else bytes.fromhex(line))
        except ValueError:
            raise ConfigError(f"{path}:{number}: expected a line of hex, or '-'") from None
    return TARGETS[name], int(seed), inputs


# --- campaigns ----------------------------------------------------------------------------------


def seeds_of(target: Target, seed: int, datagrams: int, per_seed: int) -> list[tuple[int, int]]:
    """Split `datagrams` inputs into (seed, number of inputs) pairs."""
    size = per_seed or target.per_seed
    whole, rest = divmod(datagrams, size)
    shares = [(seed + number, size) for number in range(whole)]
    return [*shares, (seed + whole, rest)] if rest else shares


def _reports(target: Target, shares: list[tuple[int, int]], jobs: int) -> Iterator[Report]:
    if jobs <= 1:
        for seed, count in shares:
            yield run_seed(target.name, seed, count)
        return
    names, seeds, counts = [target.name] * len(shares), *zip(*shares)
    # The default, a fork server, fails if the path of the temporary directory is long.
    with ProcessPoolExecutor(jobs, get_context("spawn")) as workers:
        yield from workers.map(run_seed, names, seeds, counts)


def run(
    *,
    target: str,
    datagrams: int,
    directory: Path,
    seed: int = 0,
    per_seed: int = 0,
    jobs: int = 1,
    as_json: bool = False,
) -> int:
    """Run `datagrams` inputs against each selected target. Return the exit status, 1 on failure.

    Raise ConfigError for an unknown target.
    """
    failed = False
    for each in chosen(target):
        started = time.perf_counter()
        count = max(1, datagrams // each.cost) if target == "all" else datagrams
        shares = seeds_of(each, seed, count, per_seed)
        total, first_peak = Report(each.name), 0
        for report in _reports(each, shares, jobs):
            total.add(report)
            first_peak = first_peak or report.peak_bytes
            for failure in report.failures:
                _print_failure(failure, directory, as_json)
        grown = total.peak_bytes - first_peak
        if grown > GROWTH_BYTES:
            print(f"{each.name}: memory use grew by {grown >> 20} MiB")
        failed |= bool(total.failures) or grown > GROWTH_BYTES
        seconds = time.perf_counter() - started
        show = _print_json if as_json else _print_text
        show(total, grown, seconds, shares[-1][0] + 1 if shares else seed)
    return 1 if failed else 0


def _print_failure(failure: Failure, directory: Path, as_json: bool) -> None:
    path = failure.write(directory)
    if not as_json:
        print(f"{failure.target}, seed {failure.seed}, input {failure.number}: {failure.problem}")
        print(f"  rerun: {failure.rerun_command}")
        print(f"  or:    PYTHONPATH=tests python -m fuzz.fuzzer --replay {path}", flush=True)


def _print_json(total: Report, grown: int, seconds: float, next_seed: int) -> None:
    report = {
        "target": total.target,
        "verdict": "failed" if total.failures else "ok",
        "inputs": total.inputs,
        "seconds": round(seconds, 2),
        "inputs_per_second": round(total.inputs / seconds),
        "feeding_seconds": round(total.seconds, 2),
        "outcomes": dict(total.outcomes),
        "slowest_us": total.slowest_us,
        "slowest": total.slowest,
        "peak_mib": total.peak_bytes >> 20,
        "grown_mib": grown >> 20,
        "sizes": total.sizes,
        "failures": [
            {"problem": each.problem, "again": each.rerun_command} for each in total.failures
        ],
        "next_seed": next_seed,
    }
    print(json.dumps(report), flush=True)


def _print_text(total: Report, grown: int, seconds: float, next_seed: int) -> None:
    verdict = f"{len(total.failures)} FAILED" if total.failures else "ok"
    print(
        f"{total.target:<10} {verdict}: {total.inputs:,} inputs, "
        f"{total.inputs / seconds:,.0f}/s; {counted(total.outcomes)}"
    )
    print(f"{'':<10} slowest {total.slowest_us:,} µs ({total.slowest})")
    kept = ", ".join(f"{name} {size}" for name, size in total.sizes.items() if size)
    print(
        f"{'':<10} peak memory {total.peak_bytes >> 20} MiB (grew by {grown >> 20} MiB after the "
        f"first seed); next seed {next_seed}" + (f"; peak table sizes: {kept}" if kept else ""),
        flush=True,
    )


def counted(outcomes: Counter[str]) -> str:
    return ", ".join(f"{count:,} {name}" for name, count in outcomes.most_common())
