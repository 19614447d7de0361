"""Query builders: one function per query, which validates and prepares its arguments.

As in `calls`, the builder holds the only signature and docstring of its query. The modules have the
same topics as those in `distinv.api.builders`, and this one collects them.

To add a query, write its builder, list it in that module's `__all__`, and run
tools/generate_methods.py. That writes a method for each builder outside `internal.py`, and also an
iterator if it returns a `Page`.
"""

from collections.abc import Callable
from typing import Any

from distinv.api.query_builders import catalog, incoming, reservations, stock, stocktakes
from distinv.api.query_builders.base import PreparedQuery as PreparedQuery
from distinv.api.query_builders.base import ReadOptions as ReadOptions
from distinv.api.query_builders.catalog import *  # noqa: F403
from distinv.api.query_builders.incoming import *  # noqa: F403
from distinv.api.query_builders.internal import *  # noqa: F403
from distinv.api.query_builders.reservations import *  # noqa: F403
from distinv.api.query_builders.stock import *  # noqa: F403
from distinv.api.query_builders.stocktakes import *  # noqa: F403

BUILDERS: dict[str, Callable[..., PreparedQuery[Any]]] = {
    name: getattr(topic, name)
    for topic in (catalog, incoming, reservations, stock, stocktakes)
    for name in topic.__all__
}
