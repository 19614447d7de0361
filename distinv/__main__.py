"""Entry point for `python -m distinv`, which is equivalent to the `distinv` command."""

from __future__ import annotations

import sys

from distinv.cli.main import main

if __name__ == "__main__":
    sys.exit(main())
