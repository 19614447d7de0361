"""Rules that the downloads of the HTTP API and of the page share."""

import json
from collections.abc import Awaitable, Callable

import anyio
import anyio.lowlevel
from starlette.requests import ClientDisconnect
from starlette.responses import Response
from starlette.types import Receive

from distinv.api.json_values import plain
from distinv.model import Period

DOWNLOADS_MAX = 4
"""Maximum number of reports and lists of the page that are prepared at the same time."""
PERIOD_HEADER = "Distinv-Period"


def add_period(response: Response, period: Period | None) -> None:
    if period is not None:
        response.headers[PERIOD_HEADER] = json.dumps(plain(period))


async def while_connected(receive: Receive, prepare: Callable[[], Awaitable[Response]]) -> Response:
    """Return the response of `prepare`. If the caller leaves, cancel it and raise ClientDisconnect.

    An ASGI server does not cancel a handler when the connection closes.
    """
    outcome: Response | Exception = ClientDisconnect()
    async with anyio.create_task_group() as group:
        group.start_soon(_cancel_on_disconnect, receive, group.cancel_scope)
        try:
            outcome = await prepare()
        except Exception as error:  # The task group would wrap it in an exception group.
            outcome = error
        group.cancel_scope.cancel()
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


async def _cancel_on_disconnect(receive: Receive, scope: anyio.CancelScope) -> None:
    while (await receive())["type"] != "http.disconnect":
        await anyio.lowlevel.checkpoint()
    scope.cancel()
