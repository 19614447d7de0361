"""Loading of values that an earlier release pickled, for example into a cache or a task queue.

Every release from 0.1 on needs this for the classes that have gained or renamed a field since.
"""

from typing import Any

import attrs


def load_older_pickles(namespace: dict[str, Any]) -> None:
    """Make a module's attrs classes accept pickles that lack fields or use their old names."""
    for kind in namespace.values():
        if isinstance(kind, type) and attrs.has(kind) and kind.__module__ == namespace["__name__"]:
            _complete_state(kind)


def _complete_state(kind: Any) -> None:
    original, renamed = kind.__setstate__, getattr(kind, "_renamed_members", {})

    def restore(self: object, state: dict[str, Any]) -> None:
        state = {renamed.get(name, name): value for name, value in state.items()}
        original(self, state)
        for field in attrs.fields(kind):
            if field.name not in state and (value := field.default) is not attrs.NOTHING:
                if hasattr(value, "takes_self"):  # An `attrs.Factory`.
                    value = value.factory(self) if value.takes_self else value.factory()
                object.__setattr__(self, field.name, value)

    kind.__setstate__ = restore
