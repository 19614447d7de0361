"""In-process ASGI test client that needs no sockets and supports streaming responses."""

import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from urllib.parse import unquote
from uuid import uuid4

import anyio
from attrs import frozen

_NEEDS_KEY = re.compile(
    r"/(receive|expect|dispatch|ship|purchase|adjust|transfer|reverse|take-back|execute|backorders|fulfill|release|record)\b"
    r"|/reservations$"
)


@frozen
class Response:
    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def code(self) -> str:
        """The error code of a problem response."""
        return self.json["code"]


class Caller:
    def __init__(self, app: Any, **headers: str) -> None:
        """Send `headers` with every request, replacing underscores in their names with hyphens."""
        self.app = app
        self._headers = {"host": "localhost:8080", **headers}

    async def __call__(
        self, method: str, path: str, value: Any = None, *, body: bytes = b"", **headers: str | None
    ) -> Response:
        """Send a request, with `value` as its JSON body, and return the whole response.

        A command that needs an idempotency key gets a new one, unless `idempotency_key` is None.
        """
        if method == "POST" and _NEEDS_KEY.search(path) and not re.search("/(ui|imports)/", path):
            headers = {"idempotency_key": uuid4().hex, **headers}
        headers = {name: text for name, text in headers.items() if text is not None}
        if value is not None:
            headers = {"content_type": "application/json", **headers}
            body = json.dumps(value).encode()
        async with self.stream(method, path, body, **headers) as parts:
            status, found = await anext(parts)
            return Response(status, found, b"".join([part async for part in parts]))

    @asynccontextmanager
    async def stream(
        self, method: str, path: str, body: bytes = b"", **headers: str
    ) -> AsyncIterator[AsyncIterator[Any]]:
        """Yield an iterator over the status and headers, then the body chunks as they arrive."""
        target, _, query = path.partition("?")
        length = {"content_length": str(len(body))} if body else {}
        given = {**self._headers, **length, **headers}
        scope = {
            "type": "http",
            "asgi": {"version": "3.0"},
            "http_version": "1.1",
            "method": method,
            "scheme": "http",
            "path": unquote(target),  # ASGI servers pass the path decoded.
            "root_path": "",
            "query_string": query.encode(),
            "headers": [
                (name.replace("_", "-").encode(), text.encode("latin-1"))
                for name, text in given.items()
            ],
            "server": ("localhost", 8080),
            "client": ("127.0.0.1", 50_000),
        }
        requests = [{"type": "http.request", "body": body, "more_body": False}]
        put, got = anyio.create_memory_object_stream[Any](10_000)

        async def receive() -> Any:
            while not requests:
                await anyio.sleep_forever()
            return requests.pop()

        async def send(message: Any) -> None:
            if message["type"] == "http.response.start":
                found = {name.decode(): text.decode() for name, text in message["headers"]}
                if cookies := [text for name, text in message["headers"] if name == b"set-cookie"]:
                    found["set-cookie"] = b"\n".join(cookies).decode()
                await put.send((message["status"], found))
            else:
                await put.send(message["body"])

        async def run() -> None:
            with put:
                await self.app(scope, receive, send)

        async with anyio.create_task_group() as group:
            group.start_soon(run)
            with got:
                yield got
                group.cancel_scope.cancel()
