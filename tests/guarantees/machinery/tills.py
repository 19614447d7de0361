"""Tills, which give every way in the methods of the asynchronous client.

That client is its own till, and needs nothing from this module.
"""

import json
import socket
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Future
from functools import partial
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlencode
from uuid import uuid4

import anyio
import httpx
import pytest

from distinv import (
    InventoryClient,
    InventoryStore,
    OutcomeUnknown,
    Refused,
    Unavailable,
    errors,
    sync,
)
from distinv.api import paging
from distinv.client.loop_thread import LoopThread
from distinv.web import make_app

_STEP_S = 0.001
_STEP_MAX_S = 0.008
_LENDER_TRIES = 10


class BlockingTill:
    """Makes each call of a store or a blocking client in a new thread.

    The servers keep running meanwhile. Virtual time advances in small steps, and never faster than
    real time. On a busy machine it therefore slows down with the client, and no call times out.
    """

    def __init__(self, inventory: InventoryStore | sync.InventoryClient) -> None:
        self.inventory = inventory
        self.borrowed_calls = 0
        """The number of calls whose caller has sent the request itself."""

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        method = getattr(self.inventory, name)
        return lambda *arguments, **options: self.run(partial(method, *arguments, **options))

    async def iter_ledger(self) -> AsyncIterator[Any]:
        for entry in await self.run(lambda: list(self.inventory.iter_ledger())):
            yield entry

    async def run[T](self, call: Callable[[], T]) -> T:
        caller = _Caller(call)
        caller.start()
        with anyio.CancelScope(shield=True):  # The call cannot end unless time passes.
            step_s = _STEP_S
            while caller.is_alive():
                await anyio.sleep(step_s)
                caller.join(step_s)
                step_s = min(2 * step_s, _STEP_MAX_S)
        self.borrowed_calls += caller.has_sent
        return caller.outcome.result()


class _Caller(threading.Thread):
    def __init__(self, call: Callable[[], Any]) -> None:
        super().__init__(daemon=True)
        self.outcome: Future[Any] = Future()
        self.has_sent = False
        self._call = call

    def run(self) -> None:
        try:
            self.outcome.set_result(self._call())
        except BaseException as error:
            self.outcome.set_exception(error)


def observe_callers(patch: pytest.MonkeyPatch) -> None:
    """Note which callers send a datagram themselves."""
    sendto = socket.socket.sendto

    def observed_sendto(*arguments: Any) -> int:
        thread = threading.current_thread()
        if isinstance(thread, _Caller):
            thread.has_sent = True
        return sendto(*arguments)

    patch.setattr(socket.socket, "sendto", observed_sendto)


def insist_on_borrowing(patch: pytest.MonkeyPatch) -> None:
    """Make callers wait for the socket. They normally give up if the loop happens to be awake."""
    free_lender = LoopThread.free_lender

    def wait_for_lender(loop: LoopThread) -> Any:
        for _ in range(_LENDER_TRIES):
            lender = free_lender(loop)
            if lender is not None:
                return lender
            time.sleep(_STEP_MAX_S / 2)
        return None  # The client has no connection that it could lend.

    patch.setattr(LoopThread, "free_lender", wait_for_lender)


_ERRORS_BY_CODE = {
    error.code: error
    for error in vars(errors).values()
    if isinstance(error, type) and issubclass(error, errors.DistinvError)
}
_OUTCOMES_BY_STATUS = {
    **dict.fromkeys((400, 403, 404, 409, 412, 422), Refused),
    **dict.fromkeys((429, 503), Unavailable),
    500: errors.StorageError,
    504: OutcomeUnknown,
}
"""The meaning of each status, according to docs/use/http.md."""


class HttpTill:
    """Calls the HTTP API, and turns a problem document into the exception with the same code.

    A request has no timeout of its own, so `timeout` is ignored.
    """

    def __init__(self, client: InventoryClient) -> None:
        self._transport = httpx.ASGITransport(make_app(client, needs_credential=False))

    async def put_item(self, sku: str, timeout: float = 0) -> Any:
        return await self._request("PUT", f"/items/{sku}", {})

    async def receive(self, lines: dict[str, int], **options: Any) -> Any:
        return await self._command("/receive", lines, **options)

    async def ship(self, lines: dict[str, int], **options: Any) -> Any:
        return await self._command("/ship", lines, **options)

    async def purchase(self, lines: dict[str, int], **options: Any) -> Any:
        return await self._command("/purchase", lines, **options)

    async def adjust(self, lines: dict[str, int], **options: Any) -> Any:
        return await self._command("/adjust", lines, **options)

    async def reserve(self, lines: dict[str, int], **options: Any) -> Any:
        return await self._command("/reservations", lines, **options)

    async def fulfill(self, reservation: int) -> Any:
        path = f"/reservations/{reservation}/fulfill"
        return await self._request("POST", path, {}, uuid4().hex)

    async def take_back(self, order: str) -> Any:
        return await self._request("POST", "/take-back", {"order": order}, uuid4().hex)

    async def available(self, sku: str, **options: Any) -> int:
        return (await self._query(f"/available/{sku}", **options)).available

    async def level(self, sku: str) -> Any:
        return await self._query(f"/levels/{sku}")

    async def iter_ledger(self) -> AsyncIterator[Any]:
        position: dict[str, str] = {}
        while True:
            page = await self._query("/ledger", limit=paging.PAGE_ROWS, **position)
            for entry in page.items:
                yield entry
            if page.next is None:
                return
            position = {"after": page.next}

    async def _command(
        self, path: str, lines: Any, idempotency_key: str = "", timeout: float = 0, **fields: Any
    ) -> Any:
        key = idempotency_key or uuid4().hex
        return await self._request("POST", path, {"lines": lines, **fields}, key)

    async def _query(self, path: str, timeout: float = 0, **parameters: Any) -> Any:
        return await self._request("GET", f"{path}?{urlencode(parameters)}")

    async def _request(self, method: str, path: str, body: Any = None, key: str = "") -> Any:
        headers = {"Idempotency-Key": key} if key else {}
        request = httpx.Request(method, f"http://localhost{path}", json=body, headers=headers)
        response = await self._transport.handle_async_request(request)
        content = await response.aread()
        document = json.loads(content, object_hook=lambda fields: SimpleNamespace(**fields))
        if response.is_success:
            return document
        kind = _ERRORS_BY_CODE[document.code]
        assert issubclass(kind, _OUTCOMES_BY_STATUS[response.status_code]), document
        raise kind.__new__(kind, document.detail)  # Each class has another constructor.
