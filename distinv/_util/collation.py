"""Comparison of names as people search for them and sort them."""

import re
import unicodedata

_ACCENTS = re.compile("[\u0300-\u036f]")
_PLAIN_LETTERS = str.maketrans(
    {"ø": "o", "ł": "l", "đ": "d", "\u0131": "i", "æ": "ae", "œ": "oe", "\u2019": "'"}
)
"""Characters that Unicode does not decompose."""
_NUMBER = re.compile("[0-9]+")


def folded(text: str) -> str:
    """Return a text in lower case and without accents."""
    if text.isascii():
        return text.lower()
    decomposed = unicodedata.normalize("NFKD", text).casefold()
    plain = _ACCENTS.sub("", decomposed).translate(_PLAIN_LETTERS)
    return unicodedata.normalize("NFC", plain)


def natural_key(name: str) -> tuple[str, str]:
    """Return a sort key that puts "Store 2" before "Store 100"."""
    padded = _NUMBER.sub(lambda number: number[0].zfill(20), folded(name))
    return padded, name
