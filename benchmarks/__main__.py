"""Benchmark distinv and comparable systems ("peers"), with durable servers on this machine.

    python -m benchmarks --quick                        # under ten minutes
    python -m benchmarks --report results               # an hour; report.md, .json, plots
    python -m benchmarks orders --report results        # only this part; keeps the others
    python -m benchmarks compare --peers etcd floor     # only the comparison with these peers
    python -m benchmarks workers --baseline ../old      # the goals, and gains over a checkout
    python -m benchmarks gap --baseline ../old          # failover beside a checkout
    python -m benchmarks workers --sync-ms 2            # on a simulated slower disk

By default, the suite runs the parts that make up the report: orders and worker processes compared
with PostgreSQL, sizing, updates compared with other peers, failover, scaling, TCP compared with
UDP, a busy day, and shared logs. The other parts run only when named:

    python -m benchmarks updates reads memory           # distinv alone
    python -m benchmarks births --runs 200
    python -m benchmarks books --baseline ../old
    python -m benchmarks long-day loss slow-disk switching calls
    python -m benchmarks come-back --commands 200000
    python -m benchmarks million --levels 1000000
    python -m benchmarks rolling --callers 64
    python -m benchmarks backlog --baseline ../old
    python -m benchmarks replace --cache stores
    python -m benchmarks upgrade --orders 30000
    python -m benchmarks import-cpu --baseline ../old
    python -m benchmarks till
    python -m benchmarks web catalog

Each figure is the median over all rounds, followed by the minimum and maximum. Callers, clients and
servers share this machine's cores, so figures are comparable only within a run. Rely on ratios
rather than absolute values.
"""

import argparse
import json
import sys
from datetime import date
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any

import anyio

from benchmarks.failures import upgrade
from benchmarks.harness import goals, machine, quiet, report
from benchmarks.parts import PARTS, REPORT, parts_of, show_part
from benchmarks.peers import PEERS
from benchmarks.shop import chain_day
from distinv.errors import DistinvError

SETTINGS = (
    *("quick", "servers", "rounds", "curve_rounds", "seconds", "clients"),
    *("election", "backend", "sealed", "sync_ms", "wait"),
)
QUICK_ORDERS = 30_000
SYNC_MS_MAX = 1_000


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    """Run the requested parts. If one fails, record the failure and continue with the rest."""
    if options.directory is not None:
        Path(options.directory).mkdir(parents=True, exist_ok=True)
    results: dict[str, Any] = {"runs": {}, "failed": {}}
    with TemporaryDirectory(dir=options.directory, prefix="stores-") as scratch:
        options = argparse.Namespace(**vars(options) | {"cache": options.cache or Path(scratch)})
        for name, part in parts_of(options.parts):
            options.load_check = quiet.LoadCheck(options.wait)
            await options.load_check.wait()
            run: dict[str, Any] = {
                "date": date.today().isoformat(),
                "commit": machine.commit(),
                "machine": machine.describe(),
                "settings": {each: getattr(options, each) for each in SETTINGS},
            }
            began = perf_counter()
            try:
                results |= await part.measure(options)
            except* DistinvError as problems:
                results["failed"][name] = str(first_of(problems))
            run["busy_shares"] = options.load_check.busy_shares
            results["runs"][name] = run | {"took_s": round(perf_counter() - began)}
    return results


def show(results: dict[str, Any]) -> None:
    runs = results["runs"]
    print(machine.format_description(next(iter(runs.values()))["machine"]))
    for name, part in parts_of(runs):
        print()
        show_part(name, part, results)
        if warning := quiet.warning(runs[name]):
            print(warning)
    if table := goals.markdown(results):
        print("", *table, sep="\n")
    listed = ", ".join(f"{name} {run['took_s']}" for name, run in runs.items())
    print(f"\nduration in seconds: {listed}")


# --- Command line -----------------------------------------------------------------------------


def checkout(text: str) -> Path:
    path = Path(text).resolve()
    for needed in ("distinv/__init__.py", "benchmarks/harness/stores.py", "pyproject.toml"):
        if not (path / needed).is_file():
            raise argparse.ArgumentTypeError(
                f"{text} has no {needed}; expected a checkout of distinv 0.3.0 or later"
            )
    return path


def make_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks", description="Benchmark distinv and comparable systems."
    )
    parser.add_argument("--quick", action="store_true", help="run fewer, shorter rounds")
    parser.add_argument(
        "parts",
        metavar="PART",
        nargs="*",
        help=f"parts to run (default: {', '.join(REPORT)}); also available: "
        + ", ".join(name for name in PARTS if name not in REPORT),
    )
    parser.add_argument(
        "--report",
        metavar="DIR",
        type=Path,
        help="write the report and plots to DIR; other parts keep their stored results",
    )
    parser.add_argument(
        "--plot", metavar="FILE", type=Path, help="redraw the plots of a report.json"
    )
    parser.add_argument(
        "--peers",
        metavar="NAME",
        nargs="+",
        help=f"peers for compare and gap: {', '.join(PEERS)} (default: all)",
    )
    parser.add_argument(
        "--callers",
        metavar="N",
        type=int,
        nargs="+",
        help="numbers of concurrent callers (default: depends on the part)",
    )
    parser.add_argument(
        "--clients",
        metavar="N",
        type=int,
        default=1,
        help="clients shared by the callers (default: 1)",
    )
    parser.add_argument(
        "--servers", metavar="N", type=int, default=3, help="number of servers (default: 3)"
    )
    parser.add_argument(
        "--rounds",
        metavar="N",
        type=int,
        help="rounds per measurement (default: 5, or 2 with --quick)",
    )
    parser.add_argument(
        "--seconds",
        metavar="S",
        type=float,
        help="length of a round (default: 3, or 0.7 with --quick)",
    )
    parser.add_argument(
        "--sync-ms",
        metavar="MS",
        type=float,
        default=0,
        help="orders, workers: simulate a slower disk by adding MS to each sync of every system",
    )
    parser.add_argument(
        "--wait",
        metavar="S",
        type=float,
        default=60,
        help="total time that each part may wait for a quiet machine; "
        "0 skips the check (default: 60)",
    )
    parser.add_argument(
        "--kills",
        metavar="N",
        type=int,
        help="gap: rounds, each with a killed and a silent leader (default: 50, or 3 with --quick)",
    )
    parser.add_argument(
        "--levels",
        metavar="N",
        type=int,
        help="stock levels to create (default: 100,000, or 1,000,000 for million)",
    )
    parser.add_argument(
        "--lines",
        metavar="N",
        type=int,
        help="import-cpu: lines in the file (default: 200,000)",
    )
    parser.add_argument(
        "--orders",
        metavar="N",
        type=int,
        help="orders in the store (default: 1,000,000; 3,000,000 for long-day; "
        "100,000 for books; 20,000 for workers; 30,000 with --quick)",
    )
    parser.add_argument(
        "--cache", metavar="DIR", type=Path, help="keep the stores in DIR, to build them only once"
    )
    parser.add_argument(
        "--baseline",
        metavar="DIR",
        type=checkout,
        help="workers, gap, slow-disk, backlog, busy-day, books, import-cpu: also measure this "
        "checkout of distinv 0.3.0 or later (0.4.0 for busy-day, 0.5.0 for books and import-cpu, "
        "0.10.0 for gap)",
    )
    parser.add_argument(
        "--jobs",
        metavar="NAME",
        nargs="+",
        choices=chain_day.JOBS,
        help=f"busy-day: the jobs to run, of {', '.join(chain_day.JOBS)} (default: all)",
    )
    parser.add_argument(
        "--release",
        metavar="COMMIT",
        default=upgrade.RELEASE,
        help=f"upgrade: the earlier release (default: {upgrade.RELEASE})",
    )
    parser.add_argument(
        "--runs",
        metavar="N",
        type=int,
        default=200,
        help="births: clusters to bootstrap (default: 200)",
    )
    parser.add_argument(
        "--side-by-side",
        metavar="N",
        type=int,
        default=4,
        help="births: concurrent runs (default: 4)",
    )
    parser.add_argument(
        "--commands",
        metavar="N",
        type=int,
        default=200_000,
        help="come-back: commands written while the server is down (default: 200,000)",
    )
    parser.add_argument(
        "--keep",
        metavar="N",
        type=int,
        help="come-back, million: log entries that servers keep (default: the server's default)",
    )
    parser.add_argument(
        "--transfers",
        metavar="N",
        type=int,
        default=20,
        help="rolling: leadership transfers (default: 20)",
    )
    parser.add_argument(
        "--switches",
        metavar="N",
        type=int,
        help="switching: switches, each followed by a leader kill (default: 20, or 4 with --quick)",
    )
    parser.add_argument(
        "--election",
        metavar="NAME",
        default="bully",
        help="election algorithm, such as bully or ring (default: bully)",
    )
    parser.add_argument("--backend", choices=("asyncio", "trio"), default="asyncio")
    parser.add_argument("--sealed", action="store_true", help="encrypt traffic with a cluster key")
    parser.add_argument("--directory", metavar="DIR", help="keep the servers' data in DIR")
    parser.add_argument("--json", action="store_true", help="print the results as JSON")
    return parser


def read_options(arguments: list[str] | None = None) -> argparse.Namespace:
    parser = make_parser()
    options = parser.parse_args(arguments)
    for kind, names, known in (("part", options.parts, PARTS), ("peer", options.peers, PEERS)):
        unknown = [name for name in names or () if name not in known]
        if unknown:
            parser.error(f"unknown {kind} {unknown[0]!r}; choose from: {', '.join(known)}")
    options.parts = options.parts or list(REPORT)
    if options.report is not None and not set(options.parts) <= REPORT.keys():
        parser.error(
            f"--report applies only to the parts {', '.join(REPORT)}; for others, use --json"
        )
    if options.backend != "asyncio" and {"orders", "compare", "gap", "web"} & set(options.parts):
        parser.error("the peers' clients require asyncio; choose other parts for --backend trio")
    if not 0 <= options.sync_ms <= SYNC_MS_MAX:
        parser.error(f"--sync-ms must be between 0 and {SYNC_MS_MAX}")
    if options.sync_ms and not set(options.parts) <= {"orders", "workers"}:
        parser.error("--sync-ms applies only to the parts orders and workers; name one or both")
    if options.wait < 0:
        parser.error("--wait must not be negative")
    options.load_check = quiet.LoadCheck(options.wait)
    options.curve_rounds = options.rounds or (1 if options.quick else 3)
    options.rounds = options.rounds or (2 if options.quick else 5)
    options.seconds = options.seconds or (0.7 if options.quick else 3.0)
    options.kills = options.kills or (3 if options.quick else 50)
    if options.switches is not None and options.switches < 1:
        parser.error("--switches must be at least 1")
    options.switches = options.switches or (4 if options.quick else 20)
    if options.orders is not None and options.orders < 1:
        parser.error("--orders must be at least 1")
    options.orders = options.orders or (QUICK_ORDERS if options.quick else None)
    return options


def main() -> int:
    options = read_options()
    if options.plot is not None:
        print(report.plot(json.loads(options.plot.read_text("utf-8")), options.plot.parent))
        return 0
    results = anyio.run(measure, options, backend=options.backend)
    if options.json:
        print(json.dumps(results))
    else:
        show(results)
    if options.report is not None:
        print(report.write(results, options.report), file=sys.stderr)
    good = [
        name not in results["failed"] and part.succeeded(results)
        for name, part in parts_of(options.parts)
    ]
    return 0 if all(good) else 1


def first_of(group: BaseExceptionGroup[DistinvError]) -> DistinvError:
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    assert isinstance(error, DistinvError)
    return error


if __name__ == "__main__":
    sys.exit(main())
