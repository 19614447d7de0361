"""Makes the blocking face of the inventory from the asynchronous one.

Run it after a change to `distinv/api/methods.py`; a test tells when that was forgotten.
"""

from __future__ import annotations

import re
from pathlib import Path

FOLDER = Path(__file__).parents[2] / "distinv"
MADE = {"api/methods": "api/blocking", "files/exchange": "files/blocking_exchange"}
"""Which module is made from which."""

_WORDS = (
    (r"\basync (def|for|with)\b", r"\1"),
    (r"\bawait ", ""),
    (r"\bAsync(Iterator|Stream)\b", r"\1"),
    (r"\bAwaitable\[(.*?)\]\]", r"\1]"),
    (r"\bAwaitable, ", ""),
    (r"\b__a(iter|next)__\b", r"__\1__"),
    (r"\bStopAsyncIteration\b", "StopIteration"),
    (r"\basynccontextmanager\b", "contextmanager"),
    (r"\bAsyncInventory\b", "BlockingInventory"),
    (r"\bdistinv\.api\.methods\b", "distinv.api.blocking"),
    (r"\b(import [\w, ]*)exchange$", r"\1blocking_exchange as exchange"),
)


def blocking(name: str) -> str:
    """The blocking form of an asynchronous module."""
    source = (FOLDER / f"{name}.py").read_text("utf-8")
    _, rest = re.split(r'(?<=\n)"""\n(?=\nfrom __future__)', source, maxsplit=1)
    for pattern, word in _WORDS:
        rest = re.sub(pattern, word, rest, flags=re.MULTILINE)
    module = Path(name).name
    return (
        f'"""`{module}`, word for word, without async and await.\n\n'
        f'Made by `tests/inventory/blocking_face.py`: change `{module}`, and run that.\n"""\n{rest}'
    )


if __name__ == "__main__":
    for name, made in MADE.items():
        (FOLDER / f"{made}.py").write_text(blocking(name), "utf-8")
