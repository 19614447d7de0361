"""Reading of request bodies. A request is rejected if its body is incomplete or over a limit."""

from collections.abc import Awaitable, Callable

import anyio
from starlette.requests import ClientDisconnect
from starlette.types import Receive

from distinv._util.messages import Message
from distinv.web.guards import Headers
from distinv.web.problems import RequestError

BODY_BYTES_MAX = 1 << 20
BODY_TIMEOUT_S = 20
FILE_BYTES_MAX = 64 << 20
FILE_TIMEOUT_S = 600

Write = Callable[[bytes], Awaitable[object]]


def announces_body(headers: Headers) -> bool:
    return "transfer-encoding" in headers or headers.get("content-length", "0") != "0"


async def read_body(receive: Receive, headers: Headers, bytes_max: int | None = None) -> bytes:
    """Read a JSON or form body. Raises RequestError or ClientDisconnect."""
    bytes_max = bytes_max or BODY_BYTES_MAX
    parts: list[bytes] = []

    async def keep(part: bytes) -> None:
        parts.append(part)

    _check_length(headers, bytes_max)
    await _copy(receive, headers, keep, bytes_max, BODY_TIMEOUT_S)
    return b"".join(parts)


class Upload:
    """An uploaded file in a request body that has not been read yet."""

    def __init__(self, receive: Receive, headers: Headers) -> None:
        """Raise RequestError if the announced length exceeds the limit."""
        _check_length(headers, FILE_BYTES_MAX)
        self._receive = receive
        self._headers = headers

    async def copy_to(self, write: Write) -> None:
        """Pass the body to `write` in chunks. Raises RequestError or ClientDisconnect."""
        await _copy(self._receive, self._headers, write, FILE_BYTES_MAX, FILE_TIMEOUT_S)


def _check_length(headers: Headers, bytes_max: int) -> None:
    """Reject an oversized body early, before the server sends `100 Continue` to the client."""
    if _announced_bytes(headers) > bytes_max:
        raise _too_large(bytes_max)


async def _copy(
    receive: Receive, headers: Headers, write: Write, bytes_max: int, timeout_s: float
) -> None:
    size, more = 0, True
    with anyio.move_on_after(timeout_s) as timeout:
        while more:
            message = await receive()
            if message["type"] != "http.request":
                raise ClientDisconnect
            part, more = message.get("body", b""), message.get("more_body", False)
            size += len(part)
            if size > bytes_max:
                raise _too_large(bytes_max)
            await write(part)
    if timeout.cancelled_caught:
        raise RequestError(
            408, "too_slow", f"The request body did not arrive within {timeout_s} s."
        )
    # Under an unmodified uvicorn, a request with an Upgrade header loses its body.
    is_dropped = not size and "upgrade" in headers and announces_body(headers)
    if is_dropped or size < _announced_bytes(headers):
        advice = Message(" without the Upgrade header") if is_dropped else ""
        problem = Message("The request body is incomplete: send it again{advice}.", advice=advice)
        raise RequestError(400, "incomplete_body", problem)


def _announced_bytes(headers: Headers) -> int:
    text = headers.get("content-length", "0").strip()
    if not text.isdecimal() or len(text) > 20:
        raise RequestError(400, "invalid_request", "Content-Length must be a number of bytes.")
    return int(text)


def _too_large(bytes_max: int) -> RequestError:
    problem = Message("The request body exceeds {limit:,} bytes.", limit=bytes_max)
    return RequestError(413, "too_large", problem)
