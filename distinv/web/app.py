"""The ASGI application: reads requests, judges who asks, and answers."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from time import perf_counter
from typing import Any

import msgspec
from attrs import frozen
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from distinv.client.client import InventoryClient
from distinv.client.live import LiveStock
from distinv.errors import DistinvError
from distinv.model import Item, Level
from distinv.web.access import Access, OpenClient
from distinv.web.bodies import Upload, announces_body, read_body
from distinv.web.cluster import cluster
from distinv.web.files import IMPORTS_MAX, export, import_file
from distinv.web.guards import Headers, OwnRights, Room, check_same_origin, headers_of
from distinv.web.metrics import WebMetrics
from distinv.web.openapi import document
from distinv.web.operations import OPERATIONS, Call, Operation, as_json
from distinv.web.page.site import Site
from distinv.web.problems import Refused, busy, problem, refusal
from distinv.web.requests import Empty
from distinv.web.watching import EVENT_STREAM, STREAMS_MAX, watch

REQUESTS_MAX = 1_000
"""At once, streams aside."""

_ADDED = cluster, export, import_file, watch
"""Importing them has made them operations, as those of `distinv.web.operations` are."""

LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "::1")

_NUMBERS = ("id", "seq")
_DIGITS_MAX = 18
_JSON = "application/json"


def make_app(
    client: InventoryClient,
    *,
    open_client: OpenClient | None = None,
    needs_credential: bool = False,
    hosts: Iterable[str] | None = None,
    direct: bool = False,
    stock: LiveStock | None = None,
) -> Starlette:
    """An ASGI application by which others use the inventory that `client` is connected to.

    Enter `client` around it. `open_client` makes a client of the same cluster with somebody's
    credential, and lets requests bear one; `needs_credential` refuses all others, which else have
    the rights of `client`. `hosts`: the names under which it is reached, by default any: name them
    where only your network reaches it, or a page of another site may. `direct`: what a proxy
    forwards needs a credential. With `stock`, entered around it as well, `/` is the live page.
    """
    access = Access(client, open_client, needs_credential=needs_credential)
    named = None if hosts is None else tuple([host.lower() for host in hosts])
    own_rights = OwnRights(named, direct)
    requests, streams = Room(REQUESTS_MAX, "requests"), Room(STREAMS_MAX, "open streams")
    imports = Room(IMPORTS_MAX, "imports")
    metrics = WebMetrics(access, {"requests": requests, "streams": streams})

    @asynccontextmanager
    async def lifespan(_: Starlette) -> AsyncIterator[None]:
        async with access.running():
            yield

    places: dict[str, dict[str, Operation]] = {}
    for each in OPERATIONS:
        places.setdefault(each.path, {})[each.method] = each
    routes = [
        Route(
            _pattern(path),
            _Place(there, access, own_rights, requests, streams, imports, metrics),
            methods=[*there],
        )
        for path, there in places.items()
    ]
    # Routes are tried one after the other: commands without a name in their path come first.
    routes.sort(key=lambda route: "{" in route.path or route.methods != {"POST"})
    routes += [
        Route("/openapi.json", _openapi),
        Route("/healthz", _healthz),
        Route("/readyz", _Ready(client)),
        Route("/metrics", metrics.answer),
    ]
    if stock is not None:
        routes += Site(stock, access, own_rights, requests).routes()
    app = Starlette(
        routes=routes,
        lifespan=lifespan,
        exception_handlers={HTTPException: _on_http_exception},
    )
    app.router.redirect_slashes = False
    return app


def _pattern(path: str) -> str:
    """A sku at the end may hold slashes."""
    last = path.rpartition("{")[2].removesuffix("}")
    return (
        path.removesuffix("}") + ":path}" if path.endswith("}") and last not in _NUMBERS else path
    )


@frozen
class _Place:
    """Answers the operations at one path."""

    operations: Mapping[str, Operation]
    access: Access
    own_rights: OwnRights
    requests: Room
    streams: Room
    imports: Room
    metrics: WebMetrics

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        start_s, request, headers = perf_counter(), Request(scope, receive), headers_of(scope)
        operation = self.operations["GET" if request.method == "HEAD" else request.method]
        # Without clients for credentials it is the login of an application around this one.
        authorization = headers.get("authorization") if self.access.takes_credentials else None

        async def respond(response: Response) -> None:
            self.metrics.count(operation.name, response.status_code, start_s)
            await response(scope, receive, send)

        try:
            if authorization is None:
                self.own_rights.check(headers)
                check_same_origin(headers)
            with self._room_for(operation):
                async with self.access.client(authorization) as client:
                    await respond(await _answer(operation, request, headers, client))
        except Refused as refused:
            await respond(refusal(refused))
        except DistinvError as error:  # of a client with somebody's credential
            await respond(problem(error))
        except ClientDisconnect:
            pass

    def _room_for(self, operation: Operation) -> Room:
        if operation.takes_file:
            return self.imports
        return self.streams if operation.media == EVENT_STREAM else self.requests


async def _answer(
    operation: Operation, request: Request, given: Headers, client: InventoryClient
) -> Response:
    compared = "if-match" in given
    if request.method == "HEAD" and operation.media != _JSON:
        return Response(media_type=operation.media)  # nothing is made for it
    try:
        call, parts = await _read(operation, request, given, client)
        value = await operation.run(call, **parts)
    except DistinvError as error:
        return problem(error, root=request.scope.get("root_path", ""), compared=compared)
    if isinstance(value, Response):
        return value
    if operation.status == 204:
        return Response(status_code=204)
    headers = {"Cache-Control": "no-store"}
    if isinstance(value, Item | Level):
        headers["ETag"] = f'"{value.version}"'
        if given.get("if-none-match") == headers["ETag"] and request.method == "GET":
            return Response(status_code=304, headers=headers)
    if operation.status == 201:
        headers["Location"] = f"{request.url.path}/{value.id}"
    return Response(as_json(value), operation.status, headers, _JSON)


async def _read(
    operation: Operation, request: Request, headers: Headers, client: InventoryClient
) -> tuple[Call, dict[str, Any]]:
    parts_of_path = {name: request.path_params[name] for name in operation.parts}
    number = next((text for name, text in parts_of_path.items() if name in _NUMBERS), "0")
    if not number.isdecimal() or len(number) > _DIGITS_MAX:
        raise Refused(404, "not_found", f"There is no number {number!r:.40}.")
    names = [text for name, text in parts_of_path.items() if name not in _NUMBERS]
    call = Call(
        client,
        names[0] if names else "",
        int(number),
        _key(headers),
        _version(headers) if operation.compares else None,
        headers.get("last-event-id"),
    )
    parts: dict[str, Any] = {}
    if operation.query is not None:
        parts["query"] = _read_query(request, operation.query)
    elif request.scope["query_string"]:
        _read_query(request, Empty)
    if operation.body is not None:
        parts["body"] = await _read_body(request, headers, operation.body)
    elif operation.takes_file:
        if _media_type(headers).startswith("multipart/"):
            raise Refused(415, "unsupported", "Send the file itself as the body, not a form.")
        parts["file"] = Upload(request.receive, headers)
    elif operation.method != "GET" or announces_body(headers):
        await _read_body(request, headers, Empty)
    return call, parts


# --- reading --------------------------------------------------------------------------------------


def _key(headers: Headers) -> str | None:
    """Headers come as Latin-1, whatever was sent."""
    key = headers.get("idempotency-key")
    if key is None or key.isascii():
        return key
    try:
        return key.encode("latin-1").decode("utf-8")
    except UnicodeDecodeError:
        raise Refused(400, "invalid_request", "An Idempotency-Key is ASCII or UTF-8.") from None


def _version(headers: Headers) -> int | None:
    tag = headers.get("if-match")
    if tag is None:
        return 0 if headers.get("if-none-match") == "*" else None
    number = tag.strip('"')
    if tag != f'"{number}"' or not number.isdecimal() or len(number) > _DIGITS_MAX:
        raise Refused(400, "invalid_request", "If-Match takes one ETag, as an answer had it.")
    return int(number)


def _read_query(request: Request, kind: type[msgspec.Struct]) -> msgspec.Struct:
    given: dict[str, Any] = {}
    several = {each.name for each in msgspec.structs.fields(kind) if each.type == list[str]}
    for name, value in request.query_params.multi_items():
        if name in several:
            given.setdefault(name, []).append(value)
        elif name in given:
            raise Refused(400, "invalid_request", f"`{name}` is there twice.")
        else:
            given[name] = value
    try:
        return msgspec.convert(given, kind, strict=False)
    except msgspec.ValidationError as error:
        raise Refused(400, "invalid_request", f"Invalid query string: {error}.") from None


def _media_type(headers: Headers) -> str:
    return headers.get("content-type", "").partition(";")[0].strip().lower()


async def _read_body(
    request: Request, headers: Headers, kind: type[msgspec.Struct]
) -> msgspec.Struct:
    content = await read_body(request.receive, headers)
    if content and _media_type(headers) != _JSON:
        raise Refused(415, "unsupported", f"Send JSON, with `Content-Type: {_JSON}`.")
    try:
        body = msgspec.json.decode(content or b"{}", type=kind)
        _check_names(content.decode() or "{}")
    except (msgspec.DecodeError, ValueError) as error:
        raise Refused(400, "invalid_request", f"{error}.") from None
    return body


def _refuse_repeated(pairs: list[tuple[str, Any]]) -> None:
    """A JSON decoder keeps the last of two equal names: a line of an order would get lost."""
    if len(dict(pairs)) < len(pairs):
        ((name, _),) = Counter([name for name, _ in pairs]).most_common(1)
        raise ValueError(f"{name!r:.80} is there twice: name it once, or send the lines as a list")


_check_names = json.JSONDecoder(object_pairs_hook=_refuse_repeated).decode


# --- what is no operation -------------------------------------------------------------------------


async def _openapi(request: Request) -> JSONResponse:
    servers = [{"url": request.scope.get("root_path", "") or "/"}]
    return JSONResponse({**document(), "servers": servers})


async def _healthz(request: Request) -> Response:
    return JSONResponse({"status": "ok"})


class _Ready:
    """Whether the cluster commits, and so whether stock can change."""

    def __init__(self, client: InventoryClient) -> None:
        self._client = client

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        response: Response = JSONResponse({"status": "ok"})
        try:
            if (await self._client.cluster(timeout=2)).leader:
                await self._client.check_commits(timeout=2)
            else:
                response = refusal(busy("The cluster has no leader just now."))
        except DistinvError as error:
            response = problem(error)
        await response(scope, receive, send)


async def _on_http_exception(request: Request, error: Exception) -> Response:
    """No such place, or no such method there."""
    assert isinstance(error, HTTPException)
    code = {404: "no_such_path", 405: "method_not_allowed"}.get(error.status_code, "error")
    detail = f"{request.method} {request.url.path} is nothing here: see openapi.json."
    return refusal(Refused(error.status_code, code, detail, error.headers))
