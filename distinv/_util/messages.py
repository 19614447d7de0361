"""Texts for people that keep their template and values, so that they can be formatted last."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, Self


class Message(str):
    """An English text that an interface can format again in its own language or terms.

    The template is a string literal with named fields, as in `str.format`. A value is either data
    or another message. Any operation on the string, such as an f-string or `+`, gives a plain `str`
    that can no longer be translated, so combine messages by nesting them or with `join_messages`.
    """

    template: str
    arguments: tuple[object, ...]
    """The values of unnamed fields, which only the templates of rejections have."""
    values: Mapping[str, object]

    __slots__ = ("arguments", "template", "values")  # An import may keep one for every line.

    def __new__(cls, template: str, /, *arguments: object, **values: object) -> Self:
        message = super().__new__(cls, template.format(*arguments, **values))
        message.template = template
        message.arguments = arguments
        message.values = values
        return message

    def __reduce__(self) -> tuple[Any, ...]:
        return partial(Message, **self.values), (self.template, *self.arguments)


class Summarized(str):
    """A message's value that has no template. A catalog can translate its `summary` instead."""

    summary: str


def summarized(text: str, summary: Message) -> Summarized:
    value = Summarized(text)
    value.summary = summary.template
    return value


RESOLVE_ADVICE = Message(
    "Send it again with the same key, or use `resolve(error.idempotency_key)`."
)
"""A part of `OutcomeUnknown` that the command line and HTTP put in their own terms."""
FINISH_ADVICE = Message("call `resolve(error.idempotency_key)` to finish it and learn the outcome")
"""The same for an order that spans several partitions."""
FOR_EXCEL = Message("for_excel=True")
"""An option of an export, which the command line and HTTP spell in their own ways."""
USE_ORDER_DATES = Message('times={{"Created at": "use"}}')
"""The same for an option of an import."""
REBOOKED_ROW = Message(
    "An answer has moved these imported goods before a count, so a correction would make the stock "
    'wrong. Use `undo_import`, or the reason "returned" if the goods really went back.'
)
"""The refusal of a `reverse`, which each interface words with its own way to undo an import."""
STOCK_ELSEWHERE = Message("Other locations have stock.")
"""The summary of the sentence that a server can add to a shortage."""


def escaped(text: str) -> str:
    """Return a template that is formatted to exactly this text."""
    return text.replace("{", "{{").replace("}", "}}")


def term(word: str) -> Message:
    """Mark a word of distinv's own vocabulary as translatable, such as the role of a column.

    This is for texts that are not literals in the code. Never pass a user's data.
    """
    return Message(escaped(word))


def join_messages(separator: str, parts: Iterable[str]) -> Message:
    """Join texts like `str.join`. The separator and each part can be a message."""
    values = {f"part{number}": part for number, part in enumerate(parts)}
    template = "{separator}".join([f"{{{name}}}" for name in values])
    return Message(template, separator=separator, **values)


def text_of(error: BaseException) -> str:
    """Return an exception's text. Unlike `str(error)`, this keeps the values, if known."""
    text = str(error)
    for message in _messages_of(error):
        # An error may say more than its reason does, and nothing must be lost.
        if isinstance(message, Message) and message == text:
            return message
    return text


def _messages_of(error: BaseException) -> Iterator[object]:
    """Yield the objects from which an exception's text may have been made."""
    yield from error.args[:1]
    yield vars(error).get("_message")  # See `set_text`.
    if rejection := vars(error).get("_reason"):  # See `rejections.with_reason`.
        reason, values = rejection
        problem = Message(reason.template, *values)
        yield problem
        if values and isinstance(values[-1], str):  # See `rejections.hint_in`.
            hint = summarized(values[-1], STOCK_ELSEWHERE)
            yield join_messages(" ", [problem, hint])
    yield term(default_text(type(error)))


def set_text(error: BaseException, text: str) -> None:
    """Give an exception a text that programs see as a plain `str`, and `text_of` as it is."""
    if isinstance(text, Message):
        vars(error)["_message"] = text
        error.args = (str(text),)
    else:
        vars(error).pop("_message", None)
        error.args = (text,)


def default_text(kind: type[BaseException]) -> str:
    """Return the text of a `DistinvError` that is raised without one."""
    return (kind.__doc__ or "").partition("\n")[0]


def translate(text: str, catalog: Mapping[str, str]) -> str:
    """Format a message by the templates in `catalog`. Data and plain strings never change."""
    if not isinstance(text, Message):
        return text
    values = dict(text.values)
    for name, value in text.values.items():
        if isinstance(value, Message):
            values[name] = translate(value, catalog)
        elif isinstance(value, Summarized):
            values[name] = catalog.get(value.summary, value)
    return catalog.get(text.template, text.template).format(*text.arguments, **values)


def respelled(templates: Iterable[str], spellings: Mapping[str, str]) -> dict[str, str]:
    """Return a catalog for `translate` that replaces some words in these templates."""
    catalog = {template: template for template in templates}
    for word, spelling in spellings.items():
        catalog = {template: text.replace(word, spelling) for template, text in catalog.items()}
    return catalog


def with_paths(text: str, shown_as: Callable[[str], str]) -> str:
    """Return a message in which each value named `path` is replaced by `shown_as(path)`."""
    if not isinstance(text, Message):
        return text
    values = dict(text.values)
    for name, value in text.values.items():
        if isinstance(value, Message):
            values[name] = with_paths(value, shown_as)
        elif name == "path":
            values[name] = shown_as(str(value))
    return Message(text.template, *text.arguments, **values)
