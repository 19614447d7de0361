"""Handlers that pass a command's options on to a method of the client.

An option becomes the argument that has the name of its `dest`. The type checker cannot follow this,
so tests/cli/test_handlers.py checks that every option reaches the client.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any
from uuid import uuid4

from distinv.cli.connection import with_client
from distinv.cli.inventory.amounts import explain_lines, look_up_units
from distinv.cli.inventory.lines import TypedLine, convert_lines, parse_line
from distinv.cli.inventory.tables import show_page, show_receipt
from distinv.errors import AnswerNeeded, DistinvError, InsufficientStock, QuantityExceeded

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.model import Line, Page

Handler = Callable[[argparse.Namespace], int]

_PAGE_ROWS = 1_000


def sends(method: str, show: Callable[[argparse.Namespace, Any], int] = show_receipt) -> Handler:
    """Return a handler that calls a method, and prints its result with `show`."""

    def run(options: argparse.Namespace) -> int:
        try:
            result = call(options, method)
        except AnswerNeeded as error:
            from distinv.cli.files.commands import report_questions

            return report_questions(options, error)
        return show(options, result)

    return run


def lists(method: str, key: str, columns: Sequence[str]) -> Handler:
    """Return a handler that prints the rows of a paged method; see `show_page`."""
    return lambda options: show_page(options, read_pages(options, method), key, columns)


def arguments_of(options: argparse.Namespace, method: str) -> dict[str, Any]:
    """Return the options that are parameters of a method. None selects the method's default."""
    from inspect import signature

    from distinv.methods.async_methods import AsyncMethods

    parameters = signature(getattr(AsyncMethods, method)).parameters
    if "idempotency_key" in parameters:
        options.command_key = _key_of(options)
    given = vars(options) | {"timeout": None}  # The client itself gets the timeout.
    given["lines"] = None  # `call` converts them, once it is connected.
    given["idempotency_key"] = getattr(options, "command_key", None)
    return {name: given[name] for name in parameters if given.get(name) is not None}


def _key_of(options: argparse.Namespace) -> str | None:
    """Return the command's idempotency key, with which an unknown outcome can be repeated."""
    key: str | None = getattr(options, "idempotency_key", None)
    # A command that sets `cut_short` is safe to repeat as it is.
    if key is None and not hasattr(options, "cut_short"):
        return str(uuid4())
    return key


def _as_lines(lines: list[Line]) -> dict[str, Any]:
    return {"lines": lines} if lines else {}


def call(
    options: argparse.Namespace,
    method: str,
    *,
    typed: Sequence[TypedLine] = (),
    with_lines: Callable[[list[Line]], dict[str, Any]] = _as_lines,
    **more: Any,
) -> Any:
    """Connect, call a method with the options and `more` arguments, and return its result.

    `typed` has the user's SKU=QUANTITY arguments, if they are not in `options.lines`. `with_lines`
    turns them into arguments of the method.
    """
    arguments = arguments_of(options, method) | more
    typed = typed or [parse_line(text) for text in getattr(options, "lines", ())]

    async def send(client: InventoryClient) -> Any:
        options.is_unsent = True
        lines = await convert_lines(options, client, typed) if typed else []
        arguments.update(with_lines(lines))
        options.is_unsent = False
        try:
            result = await getattr(client, method)(**arguments)
        except InsufficientStock, QuantityExceeded:
            await look_up_units(options, client, lines)
            explain_lines(options, lines)
            raise
        # A bare quantity does not name its item.
        subject = arguments.get("sku") if isinstance(result, int) else result
        await look_up_units(options, client, subject)
        return result

    try:
        return with_client(options, send)
    except DistinvError as error:
        for kind, advice in options.advice.items():
            if isinstance(error, kind):
                error.add_note(advice.format_map(vars(options)))
        raise


def rows_to_read(options: argparse.Namespace) -> int:
    """Return one more than `--limit`, because only a further row proves that a list is cut."""
    limit: int = options.limit
    return limit + 1 if limit else sys.maxsize


def read_pages(options: argparse.Namespace, method: str, **more: Any) -> Page[Any]:
    """Return the last page of a paged method, with all rows up to `rows_to_read`."""
    from attrs import evolve

    arguments = arguments_of(options, method) | more
    del arguments["limit"]
    limit = rows_to_read(options)

    async def read(client: InventoryClient) -> Page[Any]:
        rows: list[Any] = []
        after = None
        while True:
            size = min(_PAGE_ROWS, limit - len(rows))
            page: Page[Any] = await getattr(client, method)(after=after, limit=size, **arguments)
            rows += page.items
            after = page.next
            if after is None or len(rows) >= limit:
                await look_up_units(options, client, rows)
                return evolve(page, items=tuple(rows))

    return with_client(options, read)
