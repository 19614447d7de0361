"""Turn the importer's messages into plain strings before a program gets them.

Serializers such as msgspec, `yaml.safe_dump` and xmlrpc reject subclasses of `str`, so the public
methods never return a `Message`. Only distinv's web server opts out, to format the texts itself.
"""

from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, cast

import attrs

from distinv._util.messages import Message, set_text
from distinv.errors import AnswerNeeded, DistinvError

_KEEPS_MESSAGES = ContextVar("keeps_messages", default=False)


@contextmanager
def keeping_messages() -> Iterator[None]:
    """Switch `with_plain_texts` off for this task, so that it can translate what it gets."""
    token = _KEEPS_MESSAGES.set(True)
    try:
        yield
    finally:
        _KEEPS_MESSAGES.reset(token)


async def with_plain_texts[Report](work: Awaitable[Report]) -> Report:
    """Return the report of `work`, or raise its error, with every message as a plain `str`."""
    if _KEEPS_MESSAGES.get():
        return await work
    try:
        report = await work
    except DistinvError as error:
        set_text(error, str(error))
        if isinstance(error, AnswerNeeded):
            error.questions = _plain(error.questions)
        raise
    return cast(Report, _plain(report))


def _plain(value: Any) -> Any:
    """Copy a value without its messages. All fields are searched, so no new one is forgotten."""
    kind: Any = type(value)
    if kind is str or kind is int:  # Most values are these, and the other tests are slower.
        return value
    if kind is Message:
        return str(value)
    if kind is tuple or kind is list:
        return kind(map(_plain, value))
    if kind is dict:
        return {_plain(key): _plain(part) for key, part in value.items()}
    if attrs.has(kind):
        given = [field for field in attrs.fields(kind) if field.init]
        return kind(**{field.alias: _plain(getattr(value, field.name)) for field in given})
    return value
