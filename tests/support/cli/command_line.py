"""Test helper that runs `distinv` in this process and captures its output."""

import argparse
import json
import os
from functools import cache
from typing import Any
from unittest.mock import patch

import pytest
from attrs import frozen

from distinv.cli.main import main, make_parser
from distinv.cli.options import CLUSTER_VARIABLE


@cache
def _parser(default_cluster: str | None) -> argparse.ArgumentParser:
    """Cache the parser, which is slow to build and depends only on DISTINV_CLUSTER."""
    return make_parser()


@frozen
class Ran:
    """Exit status and output of a command."""

    status: int
    out: str
    err: str

    @property
    def json(self) -> Any:
        """The JSON object on the last line of output."""
        return json.loads(self.out.splitlines()[-1])


class CommandLine:
    def __init__(self, capsys: pytest.CaptureFixture[str], *options: str) -> None:
        self._capsys = capsys
        self._options = options

    def __call__(self, *arguments: str) -> Ran:
        self._capsys.readouterr()
        parser = _parser(os.environ.get(CLUSTER_VARIABLE))
        try:
            with patch("distinv.cli.main.make_parser", lambda _: parser):
                status = main([*arguments, *self._options])
        except SystemExit as usage:
            status = int(str(usage.code))
        printed = self._capsys.readouterr()
        return Ran(status, printed.out, printed.err)


def stocked(shop: CommandLine, sku: str, quantity: int = 10) -> None:
    """Create an item, and receive `quantity` units of it at `main`."""
    assert shop("items", "put", sku, "--name", "A thing").status == 0
    assert shop("receive", f"{sku}={quantity}", "--reference", f"PO-{sku}").status == 0
