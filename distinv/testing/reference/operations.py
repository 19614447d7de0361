"""All commands and queries of the reference model, each with a generator of random arguments.

The modules imported here define them by topic. Each function has the name and arguments of the
client's method, and returns that method's result as dictionaries and lists, with times in
microseconds. Its decorator supplies the generator. No other part of the test kit needs to know
about a new operation.
"""

from distinv.testing.reference import (  # noqa: F401 (they fill COMMANDS and QUERIES)
    catalog,
    incoming,
    reorders,
    reservations,
    returns,
    reversals,
    stock,
    stocktakes,
)
from distinv.testing.reference.declarations import COMMANDS, QUERIES, Draw
from distinv.testing.reference.quantities import LevelKey
from distinv.testing.reference.rows import Row

__all__ = ["COMMANDS", "QUERIES", "Draw", "LevelKey", "Row"]
