"""Table and JSON output of `distinv watch`, and resuming from a token."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from threading import Timer
from typing import TYPE_CHECKING

import anyio
import pytest
from support.cli.command_line import stocked

from distinv import calls
from distinv.testing.processes import ServerProcesses

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine

Watching = Callable[..., "subprocess.Popen[str]"]

PROGRAM = """
import signal, sys
from distinv.cli.main import main
signal.signal(signal.SIGINT, signal.default_int_handler)
sys.exit(main())
"""
"""Program that runs `distinv` with SIGINT enabled, even if the tests run in the background."""


@pytest.fixture
def watching(one_server: ServerProcesses) -> Iterator[Watching]:
    """Return a function that starts `distinv watch` in a subprocess.

    Each process is killed after a minute, so that a test fails instead of hanging.
    """
    started: list[subprocess.Popen[str]] = []
    ends: list[Timer] = []

    def start(*arguments: str) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [sys.executable, "-c", PROGRAM, "watch", *arguments, *one_server.client_arguments],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        started.append(process)
        ends.append(Timer(60, process.kill))
        ends[-1].start()
        return process

    yield start
    for process, end in zip(started, ends):
        end.cancel()
        process.kill()
        process.communicate()


def now(shop: CommandLine) -> str:
    return str(shop("digest", "--json").json["seq"])


@pytest.mark.slow
def test_watch_prints_a_row_per_changed_level(shop: CommandLine) -> None:
    begin = now(shop)
    stocked(shop, "w-1")
    shop("ship", "w-1=4", "--reference", "order-1")
    number = shop("reserve", "w-1=1", "--reference", "order-2", "--json").json["id"]
    shop("extend", str(number))
    shop("reorder-point", "w-1=5")
    count = shop("count", "open", "--json").json["id"]
    ran = shop("watch", "--after", begin, "--limit", "8")
    assert ran.status == 0
    head, *rows = [line.split()[2:] for line in ran.out.splitlines()]
    assert head[:3] == ["kind", "sku", "location"]
    assert [row[1:] for row in rows] == [
        ["put_item", "w-1", "A", "thing"],
        ["receive", "w-1", "main", "10", "10", "10", "PO-w-1"],
        ["ship", "w-1", "main", "-4", "6", "6", "order-1"],
        ["reserve", "w-1", "main", "0", "6", "5", "order-2", "reservation", str(number)],
        ["extend", "order-2", "reservation", str(number)],
        ["set_thresholds", "w-1", "5", "reorder", "point", "5"],
        ["low_stock", "w-1", "5", "reorder", "point", "5"],
        ["open_count", "stocktake", str(count), "at", "main"],
    ]


@pytest.mark.slow
def test_watch_widens_columns_as_needed(shop: CommandLine) -> None:
    begin = now(shop)
    stocked(shop, "a-sku-that-is-longer-than-most")
    shop("ship", "a-sku-that-is-longer-than-most=3")
    _, _, received, shipped = shop("watch", "--after", begin, "--limit", "3").out.splitlines()
    assert received.index("main") == shipped.index("main")


@pytest.mark.slow
def test_watch_resumes_after_a_token(shop: CommandLine) -> None:
    begin = now(shop)
    stocked(shop, "t-2")
    ran = shop("watch", "--after", begin, "--limit", "2", "--json")
    put, received = map(json.loads, ran.out.splitlines())
    assert (put["kind"], put["subjects"][0]["sku"]) == ("put_item", "t-2")
    assert received["lines"][0]["available"] == 10
    assert shop("watch", "--after", put["token"], "--limit", "1", "--json").json == received


@pytest.mark.slow
def test_watch_filters_by_kind_and_prefix(shop: CommandLine) -> None:
    begin = now(shop)
    stocked(shop, "only-1")
    stocked(shop, "only-2")
    shop("ship", "only-1=1", "only-2=2")
    shop("reorder-point", "only-1=1", "only-2=1")
    # This extra change keeps the watch from hanging if an earlier one is missing.
    shop("receive", "only-1=1", "only-2=1")

    def reported(*arguments: str) -> list[str]:
        ran = shop("watch", "--after", begin, "--json", *arguments)
        return [json.loads(line)["kind"] for line in ran.out.splitlines()]

    assert reported("--kind", "ship, receive", "--limit", "3") == ["receive", "receive", "ship"]
    of_one = ["put_item", "receive", "ship", "set_thresholds"]
    assert reported("--prefix", "only-1", "--limit", "4") == of_one
    assert reported("--prefix", "only-2", "--limit", "4") == of_one


@pytest.mark.slow
def test_watch_prints_live_changes_until_ctrl_c(shop: CommandLine, watching: Watching) -> None:
    stocked(shop, "live-1")
    people, script = watching("--prefix", "live-"), watching("--progress", "--json")
    assert people.stdout is not None
    assert script.stdout is not None
    assert people.stdout.readline().split()[:3] == ["at", "seq", "kind"]  # The watch has started.
    assert json.loads(script.stdout.readline())["kind"] == "progress"  # So has the JSON watch.
    seq = shop("ship", "live-1=1", "--reference", "order-9", "--json").json["seq"]
    assert "order-9" in people.stdout.readline()
    reported = map(json.loads, script.stdout)
    assert next(each["seq"] for each in reported if each["kind"] == "ship") == seq
    for process in (people, script):
        process.send_signal(signal.SIGINT)
        assert process.communicate()[1] == ""
        assert process.returncode == 130


@pytest.mark.slow
def test_watch_prints_progress_while_idle(watching: Watching) -> None:
    quiet = watching("--kind", "delete_location", "--progress", "--json", "--timeout", "0.5")
    assert quiet.stdout is not None
    first, second = (json.loads(quiet.stdout.readline()) for _ in range(2))
    assert first["kind"] == second["kind"] == "progress"
    assert first["token"]


def test_watch_rejects_a_token_from_another_cluster(shop: CommandLine) -> None:
    ran = shop("watch", "--after", "1.1.0", "--json")
    assert ran.status == 1
    error = ran.json["error"]
    assert error["code"] == "watch_compacted"
    assert ran.err.endswith(f"The oldest token is {error['oldest_token']}.\n")
    assert shop("watch", "--after", error["oldest_token"], "--limit", "1").status == 0


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (("--kind", "sold"), "Unknown kind 'sold'. Choose from receive, ship"),
        (("--after", "yesterday"), "'yesterday' is not a watch token"),
        (("--limit", "-1"), "'-1' is not a whole number of at least 0"),
    ],
)
def test_watch_reports_invalid_arguments(
    shop: CommandLine, arguments: tuple[str, ...], text: str
) -> None:
    ran = shop("watch", *arguments)
    assert ran.status == 2
    assert text in ran.err.splitlines()[-1]


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_watch_exits_when_its_reader_closes_the_pipe(watching: Watching, backend: str) -> None:
    """`distinv watch | grep -m 1 MUG` must exit without waiting for another change."""
    process = watching("--backend", backend)
    assert process.stdout is not None
    assert process.stdout.readline().split()[:3] == ["at", "seq", "kind"]
    process.stdout.close()
    assert process.wait() == 128 + signal.SIGPIPE


@pytest.mark.slow
def test_watch_prints_a_row_for_each_order_in_one_command(
    shop: CommandLine, one_server: ServerProcesses
) -> None:
    stocked(shop, "w-two")
    begin = now(shop)

    async def sell() -> None:
        async with one_server.client() as client:
            await client.execute(
                [calls.purchase({"w-two": n}, reference=f"order-{n}") for n in (1, 2)]
            )

    anyio.run(sell)
    _, *rows = shop("watch", "--after", begin, "--limit", "1").out.splitlines()
    assert [row.split()[3:] for row in rows] == [
        ["ship", "w-two", "main", "-1", "9", "order-1"],
        ["ship", "w-two", "main", "-2", "7", "7", "order-2"],
    ]
    change = shop("watch", "--after", begin, "--limit", "1", "--json").json
    assert [each["reference"] for each in change["entries"]] == ["order-1", "order-2"]
