"""HTTP on a real socket: upgrade offers, broken bodies, `Expect`, and limits on headers."""

import anyio
import pytest
from support.web.every_operation import last_seq
from support.web.served import read_to_end, served, statuses

from distinv.web import protocol

pytestmark = pytest.mark.anyio

OFFER = b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\n"
PUT = b"PUT /locations/damaged HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
GET = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n"
LAST = GET + b"Connection: close\r\n\r\n"
BODY = b'{"sellable": false}'
SIZED = b"Content-Length: 19\r\n\r\n"
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n"
CHUNK = b"13\r\n" + BODY + b"\r\n"
EXPECT = b"Expect: 100-continue\r\n"


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def exchange(port, *parts, then_eof=False):
    """Send each part after the response to the previous one, and return all received data."""
    async with await anyio.connect_tcp("127.0.0.1", port) as stream:
        await stream.send(parts[0])
        received = b""
        for part in parts[1:]:
            received += await stream.receive()
            await stream.send(part)
        if then_eof:
            await stream.send_eof()
        return received + await read_to_end(stream)


@pytest.mark.slow
async def test_request_with_an_upgrade_header_keeps_its_body(call):
    async with served(call.app) as port:
        for parts, expected in (
            ([PUT + OFFER + SIZED + BODY + LAST], [200, 200]),
            ([PUT + OFFER + CHUNKED + CHUNK + b"0\r\n\r\n" + LAST], [200, 200]),
            ([PUT + OFFER + EXPECT + SIZED, BODY + LAST], [100, 200, 200]),
            ([GET + OFFER + b"\r\n" + PUT + OFFER + SIZED + BODY + LAST], [200, 200, 200]),
            ([PUT + b"Connection: close, upgrade\r\nUpgrade: websocket\r\n" + SIZED + BODY], [200]),
        ):
            received = await exchange(port, *parts)
            assert statuses(received) == expected
            assert b'"sellable":false' in received


@pytest.mark.slow
async def test_command_is_not_run_if_the_request_body_is_malformed(call):
    before = await last_seq(call)
    delete = b"DELETE /items/PLATE HTTP/1.1\r\nHost: localhost\r\n"
    async with served(call.app) as port:
        for head in PUT, PUT + OFFER, delete:
            for rest in SIZED, SIZED + b"{}", CHUNKED + CHUNK:
                assert await exchange(port, head + rest, then_eof=True) == b""
            assert statuses(await exchange(port, head + CHUNKED + CHUNK + b"no size\r\n")) == [400]
    assert await last_seq(call) == before


@pytest.mark.slow
async def test_request_succeeds_even_if_garbage_follows_it(call):
    async with served(call.app) as port:
        assert statuses(await exchange(port, PUT + SIZED + BODY + b"garbage")) == [200]


@pytest.mark.slow
async def test_trailers_are_not_treated_as_headers(call):
    async with served(call.app) as port:
        await exchange(port, PUT + CHUNKED + CHUNK + b"0\r\nIdempotency-Key: a\r\n\r\n" + LAST)
    assert (await call("GET", "/outcomes/a")).json["outcome"] == "none"


@pytest.mark.slow
async def test_oversized_content_length_is_rejected_before_100_continue(call):
    async with served(call.app) as port:
        for path in b"/ship", b"/imports/receive":
            head = b"POST %b HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1073741824\r\n" % path
            assert statuses(await exchange(port, head + EXPECT + b"\r\n")) == [413]


@pytest.mark.slow
async def test_headers_are_limited_in_size(call):
    big = b"a" * protocol.HEAD_BYTES_MAX
    async with served(call.app) as port:
        for request in (
            GET + b"X-Big: " + big + b"\r\n\r\n",
            GET + b"X-Endless: " + big * 32,
            GET + b"A: b\r\n" * 20_000 + b"\r\n",
            b"GET /" + big + b" HTTP/1.1\r\n\r\n",
            PUT + CHUNKED + CHUNK + b"0\r\nX-Endless: " + big * 32,
        ):
            assert statuses(await exchange(port, request)) == [431]
        allowed = GET + b"X-Big: " + big[:60_000] + b"\r\n\r\n"
        assert statuses(await exchange(port, allowed * 3 + LAST)) == [200] * 4


@pytest.mark.slow
async def test_rejection_keeps_its_status_if_the_server_runs_in_an_except_block(call, monkeypatch):
    receive = protocol.HttpProtocol.data_received

    def receive_in_except_block(self, data):
        try:
            raise LookupError
        except LookupError:
            receive(self, data)

    monkeypatch.setattr(protocol.HttpProtocol, "data_received", receive_in_except_block)
    too_large = GET + b"X-Big: " + b"a" * protocol.HEAD_BYTES_MAX + b"\r\n\r\n"
    async with served(call.app) as port:
        assert statuses(await exchange(port, too_large)) == [431]
        assert statuses(await exchange(port, b"CONNECT localhost:1 HTTP/1.1\r\n\r\n")) == [501]


@pytest.mark.slow
async def test_connection_is_closed_if_headers_arrive_too_slowly(call, monkeypatch):
    monkeypatch.setattr(protocol, "HEAD_TIMEOUT_S", 0.05)
    async with served(call.app) as port:
        async with await anyio.connect_tcp("127.0.0.1", port) as silent:
            assert await read_to_end(silent) == b""
        monkeypatch.undo()
        async with await anyio.connect_tcp("127.0.0.1", port) as stream:
            await stream.send(GET + b"\r\n")
            await stream.receive()
            monkeypatch.setattr(protocol, "HEAD_TIMEOUT_S", 0.05)
            await stream.send(GET)
            assert await read_to_end(stream) == b""


async def test_http_connect_method_is_rejected(call):
    async with served(call.app) as port:
        assert statuses(await exchange(port, b"CONNECT localhost:1 HTTP/1.1\r\n\r\n")) == [501]


async def test_rejection_of_an_invalid_head_says_what_is_wrong(call):
    host = b" HTTP/1.1\r\nHost: localhost\r\n"
    async with served(call.app) as port:
        for head, reason in (
            (b"GET /items HTTP/1.1\r\n", b"requires a Host header"),
            (b"GET /items HTTP/1.1\r\n" + OFFER, b"requires a Host header"),
            (GET + b"Host: localhost\r\n", b"Host header must not be repeated"),
            (b"GET http://localhost:99999/items" + host, b"URL is malformed"),
            (b"GET http://localhost" + host, b"URL must have a path"),
            ("GET /items/Größe".encode() + host, b"Invalid char in url path"),
        ):
            received = await exchange(port, head + b"\r\n")
            assert statuses(received) == [400]
            assert reason in received
        assert statuses(await exchange(port, b"GET /healthz HTTP/1.0\r\n\r\n")) == [200]


@pytest.mark.parametrize("callback", ["on_header", "on_headers_complete"])
async def test_bug_in_a_callback_of_the_parser_is_logged_as_a_server_error(
    call, monkeypatch, caplog, callback
):
    def fail(*_arguments):
        raise LookupError("a bug")

    monkeypatch.setattr(protocol.HttpToolsProtocol, callback, fail)
    async with served(call.app) as port:
        assert statuses(await exchange(port, LAST)) == [500]
    assert "LookupError: a bug" in caplog.text
