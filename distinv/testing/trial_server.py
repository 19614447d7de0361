"""The `distinv` command for the servers of a trial, which also reports uncaught exceptions."""

import runpy

from distinv._util.plugin_errors.exception_reports import (
    reporting_background_exceptions,
    reporting_unexpected,
)


def run_distinv() -> None:
    """Continue as `python -m distinv`."""
    with reporting_background_exceptions(), reporting_unexpected():
        runpy.run_module("distinv", run_name="__main__")


if __name__ == "__main__":
    run_distinv()
