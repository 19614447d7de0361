"""Printing of plugins' tracebacks, for a trial that cannot put them into its report."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from distinv.cli.output import say

if TYPE_CHECKING:
    from distinv.testing.tracebacks import Tracebacks


@contextmanager
def tracebacks_on_error() -> Iterator[Tracebacks]:
    """Collect tracebacks, and print them if an error or Ctrl-C ends the block."""
    from distinv.testing.tracebacks import collecting_tracebacks

    with collecting_tracebacks() as tracebacks:
        try:
            yield tracebacks
        except BaseException:
            print_tracebacks(tracebacks.take())
            raise


def print_tracebacks(texts: list[str]) -> None:
    for text in texts:
        say(*text.splitlines(), to=sys.stderr)
