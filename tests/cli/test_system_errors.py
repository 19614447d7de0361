"""An error of the operating system is blamed on the output only if printing has failed."""

import errno
import os
from contextlib import redirect_stdout
from unittest.mock import Mock

import pytest

from distinv.cli import output
from distinv.cli.main import main


def test_os_error_of_a_command_is_not_reported_as_a_failure_to_print(capsys, monkeypatch):
    error = OSError(errno.EMFILE, "Too many open files")
    monkeypatch.setattr("distinv.cli.cluster.top.run", Mock(side_effect=error))
    assert main(["top", "--cluster", "shop"]) == 3
    assert capsys.readouterr().err == f"distinv: OSError: {error}\n"


@pytest.mark.slow
@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize(
    "command",
    [
        pytest.param(lambda _: output.say("done"), id="line"),
        pytest.param(lambda _: output.print_json({}), id="json"),
        pytest.param(lambda _: output.print_table(["sku"], []), id="buffered table"),
        pytest.param(lambda _: output.print_table(["sku"], [["a" * 200_000]]), id="large table"),
        pytest.param(lambda _: output.RunningTable({"sku": ""}), id="running table"),
    ],
)
def test_full_output_is_reported_as_a_failure_to_print(capsys, monkeypatch, command):
    monkeypatch.setattr("distinv.cli.cluster.top.run", command)
    with open("/dev/full", "w", encoding="utf-8") as full, redirect_stdout(full):
        assert main(["top", "--cluster", "shop"]) == 3
    assert capsys.readouterr().err == "distinv: cannot print the result: No space left on device\n"
