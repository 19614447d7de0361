"""Reduce the statuses of orders to the keys of `Layout.words`."""

from __future__ import annotations

import re
import unicodedata
from functools import lru_cache
from typing import Literal

_CANCELLATIONS = ("cancellation", "storno", "stornierung", "annulation")
_AGENT = re.compile(r" (?:by|durch|vom|von|par|por|da|dal|door) .*")
_FLAG = re.compile(
    r"^(?:(?:is|was|order|line|item|date) )+|(?: (?:at|on|am|le|el|il|op|date|datum|flag))+$"
)


@lru_cache(2_048)
def _words_of(text: str) -> str:
    """Return the text in lower case, without accents and with one space between its words."""
    text = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", unicodedata.normalize("NFKD", text))
    letters = "".join([char for char in text if not unicodedata.combining(char)])
    return " ".join(re.findall(r"[^\W_]+", letters.casefold().replace("ł", "l")))


def status_key(text: str) -> str:
    """Only a whole status counts, because "cancellation refused" is not a cancellation."""
    words = _words_of(text[:200]).removeprefix("wc ")
    return _AGENT.sub("", words).replace(" ", "")


def is_cancellation(text: str) -> bool:
    """Return whether a word for "cancelled" can also be the type of a line that undoes another."""
    return _words_of(text[:200]).endswith(_CANCELLATIONS)


def flag_key(heading: str) -> str:
    """Return the key for a yes or a date under a heading such as `Refunded at`."""
    return status_key(_FLAG.sub("", _words_of(heading[:200])))


def scope_of(heading: str) -> Literal["line", "order"] | None:
    """Return whether a column describes one line or the whole order, if its heading says so."""
    words = _words_of(heading[:200])
    if re.search(r"line|item|position|artikel|ligne|linea|riga", words.replace("online", "")):
        return "line"
    order = r"order|financial|payment|bestell|auftrag|zahlung|commande|pedido|ordine"
    return "order" if re.search(order, words) else None
