"""`distinv watch`: for people, and for scripts that go on where they were."""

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
from command_line import stocked

from distinv import calls
from distinv.testing.processes import ServerProcesses

if TYPE_CHECKING:
    from command_line import CommandLine

Watching = Callable[..., "subprocess.Popen[str]"]

PROGRAM = """
import signal, sys
from distinv.cli.main import main
signal.signal(signal.SIGINT, signal.default_int_handler)
sys.exit(main())
"""
"""`distinv`, for which Ctrl-C means something also where the tests run in the background."""


@pytest.fixture
def watching(one_server: ServerProcesses) -> Iterator[Watching]:
    """Starts `distinv watch` in processes of their own.

    One that says nothing is ended after a minute, so that a test fails and does not stand still.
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


def test_a_row_for_each_level_that_changed(shop: CommandLine) -> None:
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


def test_a_column_widens_when_it_has_to(shop: CommandLine) -> None:
    begin = now(shop)
    stocked(shop, "a-sku-that-is-longer-than-most")
    shop("ship", "a-sku-that-is-longer-than-most=3")
    _, _, received, shipped = shop("watch", "--after", begin, "--limit", "3").out.splitlines()
    assert received.index("main") == shipped.index("main")


def test_a_script_goes_on_behind_the_last_token(shop: CommandLine) -> None:
    begin = now(shop)
    stocked(shop, "t-2")
    ran = shop("watch", "--after", begin, "--limit", "2", "--json")
    put, received = map(json.loads, ran.out.splitlines())
    assert (put["kind"], put["subjects"][0]["sku"]) == ("put_item", "t-2")
    assert received["lines"][0]["available"] == 10
    assert shop("watch", "--after", put["token"], "--limit", "1", "--json").json == received


def test_only_what_was_asked_for(shop: CommandLine) -> None:
    begin = now(shop)
    stocked(shop, "only-1")
    stocked(shop, "only-2")
    shop("ship", "only-1=1", "only-2=2")
    shop("reorder-point", "only-1=1", "only-2=1")
    shop("receive", "only-1=1", "only-2=1")  # else one that is not told would be waited for

    def told(*arguments: str) -> list[str]:
        ran = shop("watch", "--after", begin, "--json", *arguments)
        return [json.loads(line)["kind"] for line in ran.out.splitlines()]

    assert told("--kind", "ship, receive", "--limit", "3") == ["receive", "receive", "ship"]
    of_one = ["put_item", "receive", "ship", "set_thresholds"]
    assert told("--prefix", "only-1", "--limit", "4") == of_one
    assert told("--prefix", "only-2", "--limit", "4") == of_one


def test_it_prints_as_things_happen_until_ctrl_c(shop: CommandLine, watching: Watching) -> None:
    stocked(shop, "live-1")
    people, script = watching("--prefix", "live-"), watching("--progress", "--json")
    assert people.stdout is not None
    assert script.stdout is not None
    assert people.stdout.readline().split()[:3] == ["at", "seq", "kind"]  # it has begun
    assert json.loads(script.stdout.readline())["kind"] == "progress"  # and so has this one
    seq = shop("ship", "live-1=1", "--reference", "order-9", "--json").json["seq"]
    assert "order-9" in people.stdout.readline()
    told = map(json.loads, script.stdout)
    assert next(each["seq"] for each in told if each["kind"] == "ship") == seq
    for process in (people, script):
        process.send_signal(signal.SIGINT)
        assert process.communicate()[1] == ""
        assert process.returncode == 130


def test_progress_comes_while_nothing_happens(watching: Watching) -> None:
    quiet = watching("--kind", "delete_location", "--progress", "--json", "--timeout", "0.5")
    assert quiet.stdout is not None
    first, second = (json.loads(quiet.stdout.readline()) for _ in range(2))
    assert first["kind"] == second["kind"] == "progress"
    assert first["token"]


def test_a_token_of_another_cluster_is_refused(shop: CommandLine) -> None:
    ran = shop("watch", "--after", "1.1.0", "--json")
    assert ran.status == 1
    error = ran.json["error"]
    assert error["code"] == "watch_compacted"
    assert ran.err.endswith(f"The oldest token is {error['oldest_token']}.\n")
    assert shop("watch", "--after", error["oldest_token"], "--limit", "1").status == 0


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (("--kind", "sold"), "Unknown kind 'sold': choose of receive, ship"),
        (("--after", "yesterday"), "'yesterday' is not a watch token"),
        (("--limit", "-1"), "'-1' is not a whole number of at least 0"),
    ],
)
def test_wrong_usage_is_named(shop: CommandLine, arguments: tuple[str, ...], text: str) -> None:
    ran = shop("watch", *arguments)
    assert ran.status == 2
    assert text in ran.err.splitlines()[-1]


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_it_ends_when_nobody_reads_it_any_more(watching: Watching, backend: str) -> None:
    """`distinv watch | grep -m 1 MUG` stood still until something else happened."""
    process = watching("--backend", backend)
    assert process.stdout is not None
    assert process.stdout.readline().split()[:3] == ["at", "seq", "kind"]
    process.stdout.close()
    assert process.wait() == 128 + signal.SIGPIPE


def test_each_order_of_one_execute_has_its_own_row(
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
