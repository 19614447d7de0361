"""All commands and queries of the reference model, each with a generator of random arguments.

The modules in `_TOPICS` define them by topic. Each function has the name and arguments of the
client's method, and returns that method's result as dictionaries and lists, with times in
microseconds. Its decorator supplies the generator. No other part of the test kit needs to know
about a new operation.
"""

from distinv.testing.reference import (
    catalog,
    declarations,
    incoming,
    reorders,
    reservations,
    returns,
    reversals,
    stock,
    stocktakes,
)
from distinv.testing.reference.declarations import Definition, Draw
from distinv.testing.reference.quantities import LevelKey
from distinv.testing.reference.rows import Row

__all__ = ["COMMANDS", "QUERIES", "Draw", "LevelKey", "Row"]

_TOPICS = (incoming, stock, catalog, reorders, reservations, reversals, returns, stocktakes)
"""Naming these modules loads them, even if imports are lazy. A seed's run depends on the order."""


def _by_topic(declared: dict[str, Definition]) -> dict[str, Definition]:
    """Sort definitions, so that their order does not depend on which module was loaded first."""
    modules = [topic.__name__ for topic in _TOPICS]
    names = sorted(declared, key=lambda name: modules.index(declared[name].run.__module__))
    return {name: declared[name] for name in names}


COMMANDS = _by_topic(declarations.COMMANDS)
QUERIES = _by_topic(declarations.QUERIES)
