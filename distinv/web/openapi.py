"""The OpenAPI document, generated from the registered operations."""

from __future__ import annotations

from functools import cache
from typing import Any

import msgspec

from distinv import __version__
from distinv.model import Change, Item, Level, Progress, Reservation
from distinv.web.files import EXPORT_MEDIA
from distinv.web.operations import NUMBERS, OPERATIONS, WARNING_HEADER, Operation
from distinv.web.requests import MOMENTS
from distinv.web.schemas import Schemas
from distinv.web.watching import EVENT_STREAM

_PROBLEM = {
    "type": "object",
    "description": "RFC 9457 problem details. `code` is stable, and `retryable` means that the "
    "same request may succeed later.",
    "properties": {
        "type": {"type": "string"},
        "title": {"type": "string"},
        "status": {"type": "integer"},
        "code": {"type": "string"},
        "detail": {"type": "string"},
        "retryable": {"type": "boolean"},
    },
    "required": ["type", "title", "status", "code", "detail", "retryable"],
}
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
_ETAG = {
    "description": "Entity tag for use in If-Match and If-None-Match.",
    "schema": {"type": "string"},
}
_WARNING = {
    "description": "Warns that a closed location was reopened because `sellable` was omitted.",
    "schema": {"type": "string"},
}


@cache
def document() -> dict[str, Any]:
    schemas = Schemas()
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
            "schemas": {**schemas.components, "Problem": _PROBLEM},
            "securitySchemes": {"credential": {"type": "http", "scheme": "bearer"}},
        },
        "security": [{}, {"credential": []}],
    }


def _operation(each: Operation, schemas: Schemas) -> dict[str, Any]:
    parameters = [_part(name) for name in each.parts]
    if each.query is not None:
        parameters += _query(each.query, schemas)
    # Admin requests are idempotent, so they need no key.
    if each.method != "GET" and not each.path.startswith(("/cluster/", "/revocations/")):
        parameters.append(_KEY)
    has_etag = each.gives in (Item, Level, Reservation)
    if each.compares or (has_etag and each.method == "GET"):
        parameters += _CONDITIONS
    found: dict[str, Any] = {
        "operationId": each.name,
        "summary": each.summary,
        "parameters": parameters,
        "responses": {
            str(each.status): {
                "description": "Success",
                "content": {each.media: {"schema": schemas.of(each.gives)}},
            },
            "default": {
                "description": "The request was rejected, the cluster is unavailable, or the "
                "outcome is unknown",
                "content": {
                    "application/problem+json": {"schema": {"$ref": "#/components/schemas/Problem"}}
                },
            },
        },
    }
    done = found["responses"][str(each.status)]
    if has_etag:
        done["headers"] = {"ETag": _ETAG}
        if each.method == "GET":
            found["responses"]["304"] = {"description": "Not modified"}
    if each.name in ("put_location", "execute"):
        done["headers"] = {WARNING_HEADER: _WARNING}
    if each.status == 204:
        del done["content"]
    elif each.media in EXPORT_MEDIA.values():
        done["content"] = {media: {} for media in EXPORT_MEDIA.values()}
    elif each.media == EVENT_STREAM:
        change, progress = schemas.of(Change)["$ref"], schemas.of(Progress)["$ref"]
        done["description"] = (
            f"`change` events carry {change}, and `progress` events carry {progress}."
        )
    if each.takes_file:
        kind = {"type": "string", "contentMediaType": "application/octet-stream"}
        content = {"application/octet-stream": {"schema": kind}}
        found["requestBody"] = {"required": True, "content": content}
    if each.body is not None:
        found["requestBody"] = {
            "required": any(field.required for field in msgspec.structs.fields(each.body)),
            "content": {"application/json": {"schema": schemas.of(each.body)}},
        }
    return found


def _part(name: str) -> dict[str, Any]:
    kind = {"type": "integer", "minimum": 1} if name in NUMBERS else {"type": "string"}
    return {"name": name, "in": "path", "required": True, "schema": kind}


def _query(kind: type[msgspec.Struct], schemas: Schemas) -> list[dict[str, Any]]:
    found = schemas.inline(kind)
    for name in found["properties"].keys() & MOMENTS:
        found["properties"][name]["description"] = "A seq, or an ISO 8601 time with a time zone."
    return [
        {"name": name, "in": "query", "required": name in found["required"], "schema": schema}
        for name, schema in found["properties"].items()
    ]
