"""Reporting of a command's outcome when Ctrl-C interrupts the wait for its response."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from threading import Timer

import pytest
from support.cli.command_line import CommandLine, stocked

from distinv import InventoryClient, Unavailable
from distinv.client.session import ClientSession
from distinv.client.traffic import Traffic
from distinv.testing.ports import free_port


def press_ctrl_c(*_: object) -> None:
    """Send SIGINT shortly, when this process is waiting again."""
    Timer(0.05, os.kill, (os.getpid(), signal.SIGINT)).start()


@pytest.fixture(autouse=True)
def _interruptible() -> Iterator[None]:
    """Restore the SIGINT handler, since tests started in the background ignore the signal."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.fixture(params=["asyncio", "trio"])
def backend(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.mark.slow
def test_interrupt_after_sending_reports_an_unknown_outcome(
    shop: CommandLine, backend: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    stocked(shop, f"int-{backend}")
    with monkeypatch.context() as patch:
        # Interrupt instead of handling the reply.
        patch.setattr(Traffic, "_on_reply", press_ctrl_c)
        ran = shop("ship", f"int-{backend}=1", "--backend", backend, "--json")
    assert ran.status == 130
    error = ran.json["error"]
    assert error["code"] == "outcome_unknown"
    assert f"`--idempotency-key {error['idempotency_key']}`" in ran.err
    assert shop("resolve", error["idempotency_key"], "--json").json["levels"][0]["on_hand"] == 9


@pytest.mark.parametrize(("step", "options"), [("query", []), ("submit", ["--smallest-unit"])])
def test_interrupt_before_sending_reports_not_applied(
    distinv: CommandLine,
    backend: str,
    monkeypatch: pytest.MonkeyPatch,
    step: str,
    options: list[str],
) -> None:
    begin = getattr(ClientSession, step)

    def begin_and_press(self: ClientSession, *given: object, **named: object) -> int:
        press_ctrl_c()
        return begin(self, *given, **named)

    monkeypatch.setattr(ClientSession, step, begin_and_press)
    ran = distinv("ship", "a=1", "--cluster", "nobody-here", "--backend", backend, *options)
    assert (ran.status, ran.out) == (130, "")
    assert ran.err == "distinv: Interrupted. The command was not applied.\n"


def test_error_warns_that_an_earlier_run_with_the_key_may_have_succeeded(
    distinv: CommandLine,
) -> None:
    ship = "ship", "a=1", "--cluster", "nobody-here", "--timeout", "0.05"
    assert "earlier run" in distinv(*ship, "--idempotency-key", "order-7").err
    assert "earlier run" not in distinv(*ship).err


AGAIN = "Import the unchanged file again; lines that were already applied will be skipped.\n"


@pytest.mark.slow
def test_interrupted_import_can_be_repeated(
    shop: CommandLine, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """An import sends many commands, so the message must not describe only the last one."""
    stocked(shop, "int-import")
    file = tmp_path / "delivery.csv"
    file.write_text("sku,quantity\nint-import,1\n")
    with monkeypatch.context() as patch:
        patch.setattr(Traffic, "_on_reply", press_ctrl_c)
        ran = shop("import", str(file), "--kind", "receive")
    assert (ran.status, ran.err) == (130, f"distinv: Interrupted. {AGAIN}")
    assert shop("import", str(file), "--kind", "receive").status == 0
    assert shop("level", "int-import", "--json").json["on_hand"] == 11


def test_import_advises_a_retry_if_no_server_responds(distinv: CommandLine, tmp_path: Path) -> None:
    file = tmp_path / "delivery.csv"
    file.write_text("sku,quantity\na,1\n")
    nobody = ("--cluster", "nobody-here", "--beacon-port", str(free_port()), "--timeout", "0.1")
    ran = distinv("import", str(file), "--kind", "receive", *nobody)
    assert ran.status == 3
    assert ran.err.endswith(AGAIN)


@pytest.mark.slow
@pytest.mark.parametrize("failure", ["reply", "output"])
def test_unknown_outcome_exits_with_4_and_can_be_repeated_as_advised(
    shop: CommandLine, monkeypatch: pytest.MonkeyPatch, failure: str
) -> None:
    def disk_full(*_: object, **__: object) -> None:
        raise OSError("disk full")

    sku = f"lost-{failure}"
    stocked(shop, sku)
    with monkeypatch.context() as patch:
        if failure == "reply":
            patch.setattr(Traffic, "_on_reply", lambda *_: None)
        else:
            patch.setattr("distinv.cli.inventory.tables.print_quantities", disk_full)
        ran = shop("ship", f"{sku}=1", "--timeout", "2")
    assert ran.status == 4
    advised = ran.err.split("`")[-2].split()
    assert shop("ship", f"{sku}=1", *advised, "--json").json["replayed"]
    assert shop("available", sku).out == "9\n"


@pytest.mark.slow
def test_import_that_loses_the_cluster_exits_with_4(
    shop: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def connect_and_fail(client: InventoryClient, *_: object, **__: object) -> None:
        await client.list_locations()
        raise Unavailable

    monkeypatch.setattr(InventoryClient, "undo_import", connect_and_fail)
    ran = shop("import", "--undo", "delivery")
    assert ran.status == 4
    assert "Run the same command again" in ran.err
