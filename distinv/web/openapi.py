"""The OpenAPI document, generated from the registered operations."""

from __future__ import annotations

from functools import cache
from typing import Any, Literal, get_args, get_origin, get_type_hints

import msgspec

from distinv import __version__, errors, model
from distinv.api.json_values import details_of
from distinv.client.client import InventoryClient
from distinv.model import Change, Item, Level, Progress, Reservation
from distinv.web.docstrings import description_of
from distinv.web.files import EXPORT_MEDIA
from distinv.web.operations import NUMBERS, OPERATIONS, WARNING_HEADER, Operation
from distinv.web.problems import RequestCode
from distinv.web.schemas import Schemas, reference
from distinv.web.watching import EVENT_STREAM

_KEY = {
    "name": "Idempotency-Key",
    "in": "header",
    "description": "Requests with the same key take effect only once. The key may be quoted.",
    "schema": {"type": "string", "minLength": 1, "maxLength": 128},
}
_CONDITIONS = [
    {
        "name": name,
        "in": "header",
        "description": f"`*`, or a list of ETags. {meaning}",
        "schema": {"type": "string", "pattern": '^([*]|(W/)?"[!#-~]*"(, *(W/)?"[!#-~]*")*)$'},
    }
    for name, meaning in (
        (
            "If-Match",
            "The response is 412 if the resource does not exist or its ETag does not match.",
        ),
        (
            "If-None-Match",
            "If the resource exists and its ETag matches, the response is 412 (304 for GET).",
        ),
    )
]
_LAST_EVENT = {
    "name": "Last-Event-ID",
    "in": "header",
    "description": "Id of the last event received. It takes precedence over `after`.",
    "schema": {"type": "string"},
}
RESPONSE_HEADERS = {
    "ETag": "Entity tag for use in If-Match and If-None-Match.",
    "Location": "Path of the created resource.",
    "Content-Disposition": "Suggested name of the file.",
    "Retry-After": "With status 503 or 429, the number of seconds to wait before retrying.",
    "WWW-Authenticate": "With status 401, the required type of credential.",
    WARNING_HEADER: "Warns that a closed location was reopened because `sellable` was omitted.",
}
_ERRORS = [
    each
    for each in vars(errors).values()
    if isinstance(each, type) and issubclass(each, errors.DistinvError)
]
_BINARY = {"type": "string", "format": "binary"}


@cache
def document() -> dict[str, Any]:
    schemas = Schemas()
    schemas.named("Problem", _problem_schema(schemas))
    paths: dict[str, dict[str, Any]] = {}
    for each in OPERATIONS:
        paths.setdefault(each.path, {})[each.method.lower()] = _operation(each, schemas)
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "distinv",
            "version": __version__,
            "description": "A distributed inventory. Requests without a credential run with the "
            "web server's own rights.",
        },
        "paths": paths,
        "components": {
            "schemas": schemas.components,
            "securitySchemes": {"credential": {"type": "http", "scheme": "bearer"}},
        },
        "security": [{}, {"credential": []}],
    }


def _operation(each: Operation, schemas: Schemas) -> dict[str, Any]:
    parameters = [_part(each, name, schemas) for name in each.parts]
    if each.query is not None:
        parameters += _query(each.query, schemas)
    # Admin requests are idempotent, so they need no key.
    if each.method != "GET" and not each.path.startswith(("/cluster/", "/revocations/")):
        parameters.append(_KEY)
    has_etag = each.gives in (Item, Level, Reservation)
    if each.compares or (has_etag and each.method == "GET"):
        parameters += _CONDITIONS
    if each.media == EVENT_STREAM:
        parameters.append(_LAST_EVENT)
    sent = {
        "ETag": has_etag,
        "Location": each.status == 201,
        "Content-Disposition": each.media in EXPORT_MEDIA.values(),
        WARNING_HEADER: each.name in ("put_location", "execute"),
    }
    done = {"description": "Success", "headers": _headers(*filter(sent.get, sent))}
    if each.status != 204:
        done["content"] = _content(each, schemas)
    summary, _, more = description_of(each.run.__doc__).partition("\n\n")
    found: dict[str, Any] = {
        "operationId": each.name,
        "summary": summary,
        "parameters": parameters,
        "responses": {
            str(each.status): done,
            "default": {
                "description": "The request was rejected, the cluster is unavailable, or the "
                "outcome is unknown",
                "headers": _headers("Retry-After", "WWW-Authenticate"),
                "content": {"application/problem+json": {"schema": reference("Problem")}},
            },
        },
    }
    if more:
        found["description"] = more
    if has_etag and each.method == "GET":
        found["responses"]["304"] = {"description": "Not modified", "headers": _headers("ETag")}
    if each.takes_file:
        content = {"application/octet-stream": {"schema": _BINARY}}
        found["requestBody"] = {"required": True, "content": content}
    if each.body is not None:
        found["requestBody"] = {
            "required": any(field.required for field in msgspec.structs.fields(each.body)),
            "content": {"application/json": {"schema": schemas.of(each.body)}},
        }
    return found


def _headers(*names: str) -> dict[str, Any]:
    schema = {"type": "string"}
    return {name: {"description": RESPONSE_HEADERS[name], "schema": schema} for name in names}


def _content(each: Operation, schemas: Schemas) -> dict[str, Any]:
    """Return the schema of a successful response for each of its media types."""
    if each.media in EXPORT_MEDIA.values():
        return {
            media: {"schema": schemas.of(str) if media.startswith("text/") else _BINARY}
            for media in EXPORT_MEDIA.values()
        }
    if each.media == EVENT_STREAM:
        return {each.media: {"schema": {"type": "array", "items": _event(schemas)}}}
    return {each.media: {"schema": schemas.of(each.gives)}}


def _event(schemas: Schemas) -> dict[str, Any]:
    """Return the schema of a server-sent event. Each is named after the type of its data."""
    events = []
    for data in schemas.of(Change), schemas.of(Progress), reference("Problem"):
        name = data["$ref"].rpartition("/")[2]
        properties = {"event": {"type": "string", "enum": [name.lower()]}, "data": data}
        event = {"type": "object", "properties": properties, "required": [*properties]}
        events.append(schemas.named(f"{name}Event", event))
    description = "A server-sent event, with its data parsed as JSON. A `problem` ends the stream."
    return schemas.named("WatchEvent", {"description": description, "oneOf": events})


def _part(each: Operation, name: str, schemas: Schemas) -> dict[str, Any]:
    """Describe a path parameter. Its choices are those of the client method's argument."""
    schema = schemas.of(int) | {"minimum": 1} if name in NUMBERS else schemas.of(str)
    method = getattr(InventoryClient, each.name, None)
    if method and get_origin(hint := get_type_hints(method).get(name)) is Literal:
        schema = schemas.of(hint)
    return {"name": name, "in": "path", "required": True, "schema": schema}


def _query(kind: type[msgspec.Struct], schemas: Schemas) -> list[dict[str, Any]]:
    found = schemas.inline(kind, is_query=True)
    parameters = []
    for name, schema in found["properties"].items():
        parameter = {"name": name, "in": "query", "required": name in found["required"]}
        if "description" in schema:
            parameter["description"] = schema.pop("description")
        # Generators give an enum a better name if it is not part of a union with null.
        enum = next((each for each in schema.get("anyOf", ()) if "enum" in each), None)
        parameters.append(parameter | {"schema": enum or schema})
    return parameters


def _problem_schema(schemas: Schemas) -> dict[str, Any]:
    """Return one schema for all errors, in which the details of each error are optional.

    A union with a member for each code would be more exact, but few generators support one well.
    """

    def described(kind: Any, description: str) -> dict[str, Any]:
        return schemas.of(kind) | {"description": description}

    codes = sorted({each.code for each in _ERRORS} | {*get_args(RequestCode)})
    always = {
        "type": schemas.of(str),
        "title": schemas.of(str),
        "status": schemas.of(int),
        "code": schemas.enum("ErrorCode", codes),
        "detail": described(str, "Human-readable message, which may change between releases."),
        "retryable": described(bool, "Whether the same request may succeed later."),
    }
    details = {
        "seq": described(int, "Seq of the command, if it was rejected by the inventory."),
        "skus": described(list[str], "With `unknown_item`, the SKUs that do not exist."),
        "outcome": described(str, "With `outcome_unknown`, the path that reports the outcome."),
    }
    for name in dict.fromkeys([name for each in _ERRORS for name in details_of(each)]):
        having = [each for each in _ERRORS if name in details_of(each)]
        kind = get_type_hints(having[0].__init__, localns=vars(model))[name]
        details[name] = described(kind, f"With {', '.join([f'`{e.code}`' for e in having])}.")
    return {
        "type": "object",
        "description": "RFC 9457 problem details. `code` is stable; later releases may add codes.",
        "properties": always | details,
        "required": [*always],
    }
