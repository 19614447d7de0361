"""Entry point of the `distinv` command, and of `python -m distinv`."""

import gc
import sys

_YOUNG_OBJECTS = 50_000
"""Garbage collection threshold. With Python's default, loading the modules triggers many runs."""


def run() -> int:
    """Run a command in a process that exits afterward, and return the exit status."""
    is_server = sys.argv[1:2] == ["serve"]
    if not is_server:  # A server needs short pauses more than a quick start.
        gc.set_threshold(_YOUNG_OBJECTS)
    from distinv.cli.main import main

    try:
        return main()
    finally:
        gc.freeze()  # Python need not search for cycles just before it exits.


if __name__ == "__main__":
    sys.exit(run())
