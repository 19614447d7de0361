"""Runs `distinv serve` with a short log: `python -m benchmarks.harness.short_log ENTRIES serve …`.

A few commands then suffice to make a lagging server need a snapshot, and new servers are promoted
sooner. This speeds up runs in which timing is not measured.
"""

import argparse
import sys
from unittest.mock import patch

from attrs import evolve

from distinv.cli.main import main
from distinv.cli.options import config_of
from distinv.cli.serving import serve
from distinv.config import SECOND, Config


def keeping(entries: int) -> None:
    """Run the distinv CLI with a log that keeps `entries` entries."""

    def short(options: argparse.Namespace) -> Config:
        config = config_of(options)
        timing = evolve(
            config.timing,
            compact_us=SECOND // 10,
            autopilot_us=SECOND // 4,
            promote_after_us=SECOND // 4,
        )
        limits = evolve(config.limits, log_keep_entries=entries)
        return evolve(config, timing=timing, limits=limits)

    with patch.object(serve, "config_of", short):
        sys.exit(main(sys.argv[2:]))


if __name__ == "__main__":
    keeping(int(sys.argv[1]))
