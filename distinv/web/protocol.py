"""uvicorn's HTTP protocol, with six changes.

- The body of a request with an `Upgrade` header (such as `h2c`) is read instead of skipped.
- The request line and the headers are limited in size and in time.
- The response to an invalid request says what is wrong with it.
- Trailers are dropped instead of being added to the headers.
- A response's headers and body go out in one write, which halves the system calls and packets.
- A shutdown ends event streams, which would otherwise never finish.
"""

import asyncio
from contextlib import suppress
from typing import Any, cast

import httptools
from starlette.types import Scope
from uvicorn.protocols.http.httptools_impl import STATUS_LINE, HttpToolsProtocol

from distinv._util.socket_account import Account
from distinv.transport.accounts import account_of_connection
from distinv.transport.sockets import from_sockaddr
from distinv.web.guards import FROM_OTHER_ACCOUNT
from distinv.web.problems import RequestError, error_response
from distinv.web.watching import stream_scope

HEAD_BYTES_MAX = 64 << 10
"""Maximum total size of the request line and the headers."""
HEAD_TIMEOUT_S = 20
_LAST_CLOSE_S = 1  # At shutdown, a sleeping phone never confirms the end of TLS.


class JoinedWrites:
    """Transport wrapper that delays headers until the next write or event loop iteration."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._held = b""
        self.is_closing = transport.is_closing

    def write(self, data: bytes) -> None:
        if not self._held and data.startswith(b"HTTP/"):
            self._held = data
            self._loop.call_soon(self._flush)
        else:
            data, self._held = self._held + data, b""
            self._transport.write(data)

    def writelines(self, parts: list[bytes]) -> None:
        self.write(b"".join(parts))

    def close(self) -> None:
        self._flush()
        if not self.is_closing():  # asyncio cannot abort a TLS transport that was closed twice.
            self._transport.close()

    def _flush(self) -> None:
        if self._held and not self.is_closing():
            self.write(b"")

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)


class HttpProtocol(HttpToolsProtocol):
    _unparsed_bytes = 0
    """Bytes received since the parser last delivered a request head or a body chunk."""
    _in_body = False
    _is_broken = False
    """Whether an invalid request was received, after which all input is discarded."""
    _head_error: RequestError | None = None
    """Why a request head was rejected. The parser replaces the exceptions of its callbacks."""
    _head_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: Any) -> None:
        super().connection_made(cast(asyncio.Transport, JoinedWrites(transport)))
        self._start_head_timer()

    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_head_timer()
        super().connection_lost(exc)

    def shutdown(self) -> None:
        if self.cycle is not None:
            stream_scope(cast(Scope, self.cycle.scope)).cancel()
        super().shutdown()
        if self.scheme == "https":
            self.loop.call_later(_LAST_CLOSE_S, self._abort_if_closing)

    def _abort_if_closing(self) -> None:
        if self.transport.is_closing():
            self.transport.abort()

    def data_received(self, data: bytes | memoryview) -> None:
        if self._is_broken:
            return
        if self.timeout_keep_alive_task is not None:
            self.timeout_keep_alive_task.cancel()
        self._unparsed_bytes += len(data)
        try:
            self._parse(bytes(data))
            if self._unparsed_bytes > HEAD_BYTES_MAX:
                raise _head_too_large()
        except RequestError as rejection:
            self._reject(rejection)
        if self.cycle is None or self.cycle.response_complete:
            self._start_head_timer()

    def _parse(self, data: bytes) -> None:
        while True:
            try:
                return self.parser.feed_data(data)
            except httptools.HttpParserUpgrade as upgrade:
                # A server may ignore the Upgrade header (RFC 9110, section 7.8), so parse the
                # request again without it.
                data = self._head_without_upgrade() + data[upgrade.args[0] :]
                self.parser = httptools.HttpRequestParser(self)
            except httptools.HttpParserCallbackError:
                if self._head_error is not None:
                    raise self._head_error from None
                self.logger.exception("Cannot read an HTTP request.")
                detail = "The server has failed to read the request. Its log has the reason."
                raise RequestError(500, "error", detail) from None
            except httptools.HttpParserError as error:
                raise _invalid(str(error)) from None

    def _head_without_upgrade(self) -> bytes:
        method, version = self.parser.get_method(), self.parser.get_http_version().encode()
        fields = [b"%b: %b\r\n" % field for field in self.headers if field[0].strip() != b"upgrade"]
        return b"%b %b HTTP/%b\r\n%b\r\n" % (method, self.url, version, b"".join(fields))

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self._in_body:
            super().on_header(name, value)

    def on_headers_complete(self) -> None:
        size = len(self.url) + sum([len(name) + len(value) + 4 for name, value in self.headers])
        if size > HEAD_BYTES_MAX:
            self._head_error = _head_too_large()
        elif self.parser.get_method() == b"CONNECT":
            self._head_error = RequestError(501, "method_not_allowed", "CONNECT is not supported.")
        if self._head_error is not None:
            raise self._head_error
        if self.parser.should_upgrade():
            return
        try:
            super().on_headers_complete()
        except Exception:
            self._head_error = self._fault_in_head()
            raise
        self._stop_head_timer()
        self._unparsed_bytes, self._in_body = 0, True
        if self.expect_100_continue:
            # After an early rejection the body may never arrive, and the next request would be
            # mistaken for it.
            self._keep_alive, self.cycle.keep_alive = self.cycle.keep_alive, False

    def _fault_in_head(self) -> RequestError | None:
        """Return why uvicorn has rejected a request's head, or None if the head is valid."""
        hosts = sum(name == b"host" for name, _value in self.headers)
        if hosts > 1:
            return _invalid("the Host header must not be repeated")
        if hosts == 0 and self.parser.get_http_version() == "1.1":
            return _invalid("HTTP/1.1 requires a Host header")
        try:
            path = httptools.parse_url(self.url).path
        except httptools.HttpParserInvalidURLError:
            return _invalid("the URL is malformed")
        if not path:
            return _invalid("the URL must have a path, such as /items")
        return None

    def on_body(self, body: bytes) -> None:
        self._unparsed_bytes = 0
        super().on_body(body)

    def on_message_complete(self) -> None:
        if self._in_body:
            self._unparsed_bytes, self._in_body = 0, False
            if self.expect_100_continue and not self.cycle.response_started:
                self.cycle.keep_alive = self._keep_alive
            super().on_message_complete()

    def _reject(self, rejection: RequestError) -> None:
        """Reject an invalid request and close the connection.

        No error response is sent if another response is still in progress.
        """
        self._is_broken = True
        cycle = self.cycle
        is_open = cycle is not None and not cycle.response_complete
        if is_open and not self._in_body:
            # The previous request is complete, so it still gets its response.
            cycle.keep_alive = False
        elif self.pipeline or (self._in_body and cycle.response_started):
            self.transport.close()
        else:
            if is_open:
                cycle.disconnected, cycle.waiting_for_100_continue = True, False
                cycle.message_event.set()
            response = error_response(rejection)
            fields = b"".join([b"%b: %b\r\n" % field for field in response.raw_headers])
            self.transport.write(
                STATUS_LINE[rejection.status] + fields + b"connection: close\r\n\r\n"
            )
            self.transport.write(response.body)
            # Closing with unread input would reset the connection, and lose the response.
            if self.transport.can_write_eof():  # TLS cannot close only one direction.
                with suppress(OSError):
                    self.transport.write_eof()
            self._start_head_timer()

    def _start_head_timer(self) -> None:
        if self._head_timer is None:
            self._head_timer = self.loop.call_later(HEAD_TIMEOUT_S, self.transport.close)

    def _stop_head_timer(self) -> None:
        if self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None


class OwnAccountProtocol(HttpProtocol):
    """Marks the requests that come from neither this process's account nor root."""

    _account = Account.UNKNOWN

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        remote = transport.get_extra_info("peername")
        local = transport.get_extra_info("sockname")
        if remote and local:  # A connection that was already reset has no addresses.
            self._account = account_of_connection(from_sockaddr(remote), from_sockaddr(local))

    def on_message_begin(self) -> None:
        super().on_message_begin()
        cast(Scope, self.scope)[FROM_OTHER_ACCOUNT] = self._account is not Account.OWN


def _invalid(reason: str) -> RequestError:
    return RequestError(400, "invalid_request", f"Invalid HTTP request: {reason}.")


def _head_too_large() -> RequestError:
    detail = f"The request line and headers exceed {HEAD_BYTES_MAX:,} bytes."
    return RequestError(431, "too_large", detail)
