"""Deprecated alias of `distinv.calls`."""

from typing import TYPE_CHECKING

from distinv._util.deprecation import deprecated_aliases

if TYPE_CHECKING:
    from distinv.api.builders.catalog import *  # noqa: F403
    from distinv.api.builders.reservations import *  # noqa: F403
    from distinv.api.builders.stock import *  # noqa: F403
    from distinv.api.builders.stocktakes import *  # noqa: F403
    from distinv.api.calls import *  # noqa: F403

deprecated_aliases(
    __name__,
    moved_to=[
        "distinv.calls",
        "distinv.api.calls",
        "distinv.api.builders.stock",
        "distinv.api.builders.base",
    ],
)
