"""HTTP interface to an inventory; see `make_app`. Requires `distinv[web]`."""

from __future__ import annotations

from distinv.web.app import make_app

__all__ = ["make_app"]
