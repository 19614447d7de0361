"""Translation of finished English messages, by the templates from which they were formatted."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache

_QUOTED = r"""(?<!\w)(?:'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")(?!\w)"""
_VALUE = f"((?>{_QUOTED}|.)*?)"
"""Matches a variable part. Quoted text comes from a file, and is never split or translated."""
_PARTS_MAX = 300
"""Maximum number of parts of one message that are examined, which bounds the time."""
_CHARS_MAX = 1_500


def translate(message: str, phrases: Mapping[str, str]) -> str:
    """Translate a message and the phrases nested in it. Unknown parts stay as they are.

    Of the templates that match, the one that accounts for the most text is used.
    """
    fitting = [each for each in phrases if all(part in message for part in each.split("{}"))]
    fitting.sort(key=len, reverse=True)

    @cache
    def best(text: str) -> tuple[int, str]:
        """Return the number of characters that remain untranslated, and the translation."""
        ways = [(len(text), text)]
        for template in fitting if best.cache_info().misses < _PARTS_MAX else ():
            if found := re.fullmatch(_VALUE.join(map(re.escape, template.split("{}"))), text):
                parts = [best(part) for part in found.groups()]
                translated = phrases[template].format(*[part for _, part in parts])
                ways.append((sum([left for left, _ in parts]), translated))
        return min(ways, key=lambda way: way[0])

    if not fitting or len(message) > _CHARS_MAX:
        return message
    left, translated = best(message)
    # An unknown sentence matches only conjunctions, and reads better if it stays in one language.
    data = sum(map(len, re.findall(_QUOTED, message)))
    return translated if left - data <= 2 * (len(message) - left) else message
