"""Track which fields of an attrs class the caller has passed, even with their default values.

The class needs a last field `_given`, which `given_first` moves to the front. `attrs.evolve` passes
the caller's changes and then the copied fields in order, so `_given` separates the two.
"""

from functools import wraps
from itertools import takewhile
from typing import Any


def given_first(cls: type, fields: list[Any]) -> list[Any]:
    return [fields[-1], *fields[:-1]]


def records_given[Class: type](cls: Class) -> Class:
    """Make the constructor add the names of the caller's arguments to `_given`."""
    original = vars(cls)["__init__"]

    @wraps(original)
    def init(self: object, /, **values: Any) -> None:
        given = {*takewhile(lambda name: name != "_given", values), *values.get("_given", ())}
        original(self, **values | {"_given": tuple(sorted(given))})

    type.__setattr__(cls, "__init__", init)
    return cls
