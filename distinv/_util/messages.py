"""Texts for people that keep their template and values, so that they can be formatted last."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Self


class Message(str):
    """An English text that an interface can format again in its own language or terms.

    The template is a string literal with named fields, as in `str.format`. A value is either data
    or another message. Any operation on the string, such as an f-string or `+`, gives a plain `str`
    that can no longer be translated, so combine messages by nesting them or with `join_messages`.
    """

    template: str
    values: Mapping[str, object]

    def __new__(cls, template: str, /, **values: object) -> Self:
        message = super().__new__(cls, template.format_map(values))
        message.template = template
        message.values = values
        return message

    def __getnewargs_ex__(self) -> tuple[tuple[str], dict[str, Any]]:
        return (self.template,), dict(self.values)


def term(word: str) -> Message:
    """Mark a word of distinv's own vocabulary as translatable, such as the role of a column.

    This is for texts that are not literals in the code. Never pass a user's data.
    """
    return Message(word.replace("{", "{{").replace("}", "}}"))


def join_messages(separator: str, parts: Iterable[str]) -> Message:
    """Join texts like `str.join`. The separator and each part can be a message."""
    values = {f"part{number}": part for number, part in enumerate(parts)}
    template = "{separator}".join([f"{{{name}}}" for name in values])
    return Message(template, separator=separator, **values)


def text_of(error: BaseException) -> str:
    """Return an exception's text. Unlike `str(error)`, this keeps a message's values."""
    if error.args and isinstance(error.args[0], Message):
        return error.args[0]
    return str(error)


def translate(text: str, catalog: Mapping[str, str]) -> str:
    """Format a message by the templates in `catalog`. Data and plain strings never change."""
    if not isinstance(text, Message):
        return text
    values = dict(text.values)
    for name, value in text.values.items():
        if isinstance(value, Message):
            values[name] = translate(value, catalog)
    return catalog.get(text.template, text.template).format_map(values)
