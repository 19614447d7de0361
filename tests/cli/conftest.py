"""Fixtures for the CLI tests: a one-server cluster, and command runners."""

from collections.abc import Iterator

import pytest
from support.cli.command_line import CommandLine
from support.paused_loop import on_paused_loop

from distinv.testing.processes import ServerProcesses


@pytest.fixture
def distinv(capsys: pytest.CaptureFixture[str]) -> CommandLine:
    """Command runner without any cluster options."""
    return CommandLine(capsys)


@pytest.fixture(scope="session")
def one_server(quick_program: tuple[str, str]) -> Iterator[ServerProcesses]:
    """A cluster of one server process, shared by all tests in this folder."""
    with on_paused_loop(ServerProcesses(1, cluster="cli", program=quick_program)) as servers:
        yield servers


@pytest.fixture
def shop(one_server: ServerProcesses, capsys: pytest.CaptureFixture[str]) -> CommandLine:
    """Command runner that connects to the shared cluster."""
    return CommandLine(capsys, *one_server.client_arguments)
