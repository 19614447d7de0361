"""Parse the untrusted XML of a workbook as a stream of events, without building a tree."""

from collections.abc import Callable
from typing import TypeAlias
from xml.parsers import expat

from distinv._util.messages import Message

Attributes: TypeAlias = dict[str, str]


def parse(
    xml: bytes,
    start: Callable[[str, Attributes], None],
    end: Callable[[str], None] | None = None,
    text: Callable[[str], None] | None = None,
) -> None:
    """Call `start` and `end` for each element, and `text` for the text between the tags."""
    parser = expat.ParserCreate()
    parser.buffer_text = True
    parser.EntityDeclHandler = _reject_entity
    parser.StartElementHandler = start
    parser.EndElementHandler = end
    parser.CharacterDataHandler = text
    parser.Parse(xml.lstrip(), True)


def _reject_entity(*declaration: object) -> None:
    """Stop parsing, because nested entities can expand without bound, and no workbook needs any."""
    raise ValueError(Message("it declares XML entities"))


def local_name(name: str) -> str:
    """Drop the namespace prefix of a name, which differs from program to program."""
    return name.rpartition(":")[2]


def elements(xml: bytes, name: str) -> list[Attributes]:
    """Return the attributes of each element with this name, ignoring namespaces."""
    found = []

    def start(tag: str, attributes: Attributes) -> None:
        if local_name(tag) == name:
            found.append({local_name(key): value for key, value in attributes.items()})

    parse(xml, start)
    return found
