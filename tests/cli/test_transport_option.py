"""`--transport` selects the transport of every command that connects to a cluster."""

import argparse
from collections.abc import Iterable
from typing import Any

import pytest
from support.cli.command_line import CommandLine

from distinv import hookimpl
from distinv.cli.main import make_parser
from distinv.plugins.manager import Plugins
from distinv.testing.ports import free_port
from distinv.transport.api import Address, TransportContext
from distinv.transport.udp import open_udp


class Tunnel:
    """A plugin whose transport never knows that a port is closed."""

    def __init__(self) -> None:
        self.contexts: list[TransportContext] = []

    @hookimpl
    def distinv_transports(self) -> dict[str, Any]:
        return {"tunnel": self.open}

    async def open(self, context: TransportContext) -> Any:
        self.contexts.append(context)
        if context.argument == "broken":
            raise OSError("no such tunnel")
        transport = await open_udp(context)
        transport.probe = self.probe
        return transport

    async def probe(self, address: Address) -> bool:
        return False


@pytest.fixture
def tunnel(monkeypatch: pytest.MonkeyPatch) -> Tunnel:
    made = Tunnel()
    monkeypatch.setattr("distinv.plugins.manager._installed", lambda path: Plugins([made]))
    return made


def parsers_under(parser: argparse.ArgumentParser) -> Iterable[argparse.ArgumentParser]:
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for each in action.choices.values():
                yield from parsers_under(each)


@pytest.mark.slow
def test_every_command_with_discovery_has_the_option() -> None:
    options = [each._option_string_actions for each in parsers_under(make_parser())]
    connecting = [each for each in options if "--discovery" in each]
    assert connecting
    assert all("--transport" in each for each in connecting)


@pytest.mark.parametrize("faults", [(), ("--loss", "0.01", "--seed", "1")])
def test_client_uses_the_transport_with_its_argument(
    shop: CommandLine, tunnel: Tunnel, faults: tuple[str, ...]
) -> None:
    assert shop("digest", "--transport", "tunnel:gate:22", *faults).status == 0
    (context,) = tunnel.contexts
    assert (context.argument, context.server) == ("gate:22", False)
    assert context.cluster_name.startswith("cli-")


@pytest.mark.usefixtures("tunnel")
@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("pigeon", "unknown transport 'pigeon'; choose one of: faulty, tcp, tunnel, udp"),
        ("tunnel:broken", "the transport tunnel failed to start: OSError: no such tunnel"),
        ("udp:4747", "take no argument"),
    ],
)
def test_unusable_transport_is_a_usage_error(distinv: CommandLine, name: str, message: str) -> None:
    ran = distinv("status", "--cluster", "shop", "--transport", name)
    assert ran.status == 2
    assert message in ran.err


@pytest.mark.slow
@pytest.mark.usefixtures("tunnel")
def test_doctor_probes_with_the_chosen_transport(distinv: CommandLine) -> None:
    address = f"127.0.0.1:{free_port()}"
    doctor = ("doctor", "--cluster", "shop", "--servers", address, "--timeout", "0.05")
    assert f"nothing is listening at {address}" in distinv(*doctor).out
    assert f"no response from {address}" in distinv(*doctor, "--transport", "tunnel").out
