"""The ASGI application: reads requests, judges who asks, and answers."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from functools import partial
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
from distinv.errors import DistinvError, OutcomeUnknown, Unavailable
from distinv.http_errors import problem_of
from distinv.web.access import LOGGER, Access, OpenClient
from distinv.web.bodies import Upload, announces_body, read_body
from distinv.web.cluster import cluster
from distinv.web.conditions import answer_query, etag_of, for_command, for_query
from distinv.web.files import IMPORTS_MAX, cut_short, export, import_file
from distinv.web.guards import Headers, OwnRights, Room, check_same_origin, headers_of, open_route
from distinv.web.idempotency import KeysInUse, key_as_sent, key_to_use, unquoted
from distinv.web.metrics import WebMetrics
from distinv.web.openapi import document
from distinv.web.operations import NUMBERS, OPERATIONS, WARNING_HEADER, Call, Operation, as_json
from distinv.web.page.site import Site
from distinv.web.problems import Refused, busy, problem, refusal
from distinv.web.requests import Empty
from distinv.web.watching import EVENT_STREAM, STREAMS_MAX, watch

REQUESTS_MAX = 1_000
"""At once, streams aside."""

_ADDED = cluster, export, import_file, watch
"""Importing them has made them operations, as those of `distinv.web.operations` are."""

LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "::1")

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
    where only your network reaches it, or a page of another site may. `direct`: a request
    with any sign of a proxy needs a credential; not every proxy leaves one. With `stock`, entered
    around it as well, `/` is the live page.
    """
    access = Access(client, open_client, needs_credential=needs_credential)
    named = None if hosts is None else tuple([host.lower() for host in hosts])
    own_rights = OwnRights(named, direct, needs_credential)
    requests, streams = Room(REQUESTS_MAX, "requests"), Room(STREAMS_MAX, "open streams")
    imports = Room(IMPORTS_MAX, "imports")
    keys = KeysInUse(client)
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
            _Place(there, access, own_rights, keys, requests, streams, imports, metrics),
            methods=[*there],
        )
        for path, there in places.items()
    ]
    # Routes are tried one after the other: commands without a name in their path come first.
    routes.sort(key=lambda route: "{" in route.path or route.methods != {"POST"})
    routes += [
        open_route("/openapi.json", _openapi),
        open_route("/healthz", _healthz),
        open_route("/readyz", partial(_readyz, client)),
        open_route("/metrics", partial(_metrics, metrics, own_rights)),
    ]
    if stock is not None:
        routes += Site(stock, access, own_rights, keys, requests).routes()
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
    return path.removesuffix("}") + ":path}" if path.endswith("}") and last not in NUMBERS else path


@frozen
class _Place:
    """Answers the operations at one path."""

    operations: Mapping[str, Operation]
    access: Access
    own_rights: OwnRights
    keys: KeysInUse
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
                self.own_rights.check(scope, headers)
                check_same_origin(headers)
            sent = None if operation.method == "GET" else key_as_sent(headers)
        except Refused as refused:
            return await respond(refusal(refused))
        key = sent and unquoted(sent)
        with self.keys.request(key):
            try:
                with self._room_for(operation):
                    async with self.access.client(authorization) as client:
                        response = await self._answer(operation, request, headers, client, sent)
                        self.keys.may_be_applied(key)
                        await respond(response)
            except (Refused, DistinvError) as error:
                await respond(_failure(operation, request, self.keys.checked(key, error)))
            except ClientDisconnect:
                pass

    def _room_for(self, operation: Operation) -> Room:
        if operation.takes_file:
            return self.imports
        return self.streams if operation.media == EVENT_STREAM else self.requests

    async def _answer(
        self,
        operation: Operation,
        request: Request,
        headers: Headers,
        client: InventoryClient,
        sent_key: str | None,
    ) -> Response:
        call, parts = await _read(operation, request, headers, client)
        if sent_key is not None:
            call.idempotency_key = await key_to_use(
                client, sent_key, is_import=operation.takes_file
            )
            if call.idempotency_key != unquoted(sent_key):
                self.keys.may_be_applied(unquoted(sent_key))
        if operation.media != _JSON:
            # A stream or a file has no ETag, and is only begun if it will be sent.
            empty = answer_query(call.conditions, Response(media_type=operation.media))
            if request.method == "HEAD" or empty.status_code == 304:
                return empty
            stream: Response = await operation.run(call, **parts)
            return stream
        response = _as_response(operation, request, await operation.run(call, **parts))
        for warning in call.warnings:
            LOGGER.warning("%s %s: %s", request.method, operation.path, warning)
            response.headers.append(WARNING_HEADER, warning)
        return answer_query(call.conditions, response) if operation.method == "GET" else response


def _as_response(operation: Operation, request: Request, value: Any) -> Response:
    if operation.status == 204:
        return Response(status_code=204)
    headers = {"Cache-Control": "no-store"}
    if (tag := etag_of(value)) is not None:
        headers["ETag"] = tag
    if operation.status == 201:
        headers["Location"] = f"{request.url.path}/{value.id}"
    return Response(as_json(value), operation.status, headers, _JSON)


def _failure(operation: Operation, request: Request, error: Refused | DistinvError) -> Response:
    if operation.takes_file:
        # An import is never "certainly not applied": an earlier request may have begun it.
        if isinstance(error, Unavailable | OutcomeUnknown):
            error = cut_short(error)
        elif isinstance(error, Refused) and error.status == 503:
            error.status = 429
    if isinstance(error, Refused):
        return refusal(error)
    compared = "if-match" in request.headers or "if-none-match" in request.headers
    return problem(error, root=request.scope.get("root_path", ""), compared=compared)


# --- reading --------------------------------------------------------------------------------------


async def _read(
    operation: Operation, request: Request, headers: Headers, client: InventoryClient
) -> tuple[Call, dict[str, Any]]:
    parts_of_path = {name: request.path_params[name] for name in operation.parts}
    number = next((text for name, text in parts_of_path.items() if name in NUMBERS), "0")
    if not number.isdecimal() or len(number) > _DIGITS_MAX:
        raise Refused(404, "not_found", f"There is no number {number!r:.40}.")
    names = [text for name, text in parts_of_path.items() if name not in NUMBERS]
    if operation.method == "GET":
        conditions = for_query(headers)
    else:
        conditions = for_command(headers, supported=operation.compares)
    name = names[0] if names else ""
    call = Call(client, name, int(number), conditions, headers.get("last-event-id"))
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


async def _metrics(metrics: WebMetrics, own_rights: OwnRights, request: Request) -> Response:
    own_rights.check_host(request.headers, or_address=True)  # Prometheus often uses addresses
    return metrics.answer(request)


async def _healthz(request: Request) -> Response:
    return JSONResponse({"status": "ok"})


async def _readyz(client: InventoryClient, request: Request) -> Response:
    """Report whether the cluster commits, and so whether stock can change."""
    try:
        if not (await client.cluster(timeout=2)).leader:
            raise busy("The cluster has no leader just now.")
        await client.check_commits(timeout=2)
    except DistinvError as error:
        return JSONResponse(*problem_of(error, 503))
    return JSONResponse({"status": "ok"})


async def _on_http_exception(request: Request, error: Exception) -> Response:
    """No such place, or no such method there."""
    assert isinstance(error, HTTPException)
    code = {404: "no_such_path", 405: "method_not_allowed"}.get(error.status_code, "error")
    detail = f"{request.method} {request.url.path} is nothing here: see openapi.json."
    return refusal(Refused(error.status_code, code, detail, error.headers))
