"""The words with which shop systems describe the state of an order or the type of a line."""

from functools import lru_cache
from typing import get_args

from distinv.files.words import flag_key, heading_of, status_key, words_for
from distinv.layout import Meaning

MEANINGS: dict[str, Meaning] = {
    key: meaning for meaning in get_args(Meaning) for key in words_for(f"status_{meaning}").keys
}
USUAL = " ".join(map(heading_of, words_for("fixed_status_usual").spellings))


@lru_cache(256)
def meaning_of(text: str) -> Meaning | None:
    """Return the meaning of a status in a cell, or None if it is unknown."""
    return MEANINGS.get(status_key(text))


def meaning_of_flag(heading: str) -> Meaning | None:
    """Return the meaning of a yes or a date under a heading such as `Refunded at`, or None."""
    return MEANINGS.get(flag_key(heading))
