"""The OpenAPI document of the operations, made from them."""

from __future__ import annotations

from functools import cache
from typing import Any

import msgspec

from distinv import __version__
from distinv.web.files import EXPORT_MEDIA
from distinv.web.operations import OPERATIONS, Operation
from distinv.web.schemas import Schemas

_PROBLEM = {
    "type": "object",
    "description": "RFC 9457. `code` is stable; `retryable`: the same request may succeed later.",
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
    "description": "The same key takes effect once, however often it is sent.",
    "schema": {"type": "string", "minLength": 1, "maxLength": 128},
}
_IF_MATCH = {
    "name": "If-Match",
    "in": "header",
    "description": "The ETag that was seen: 412 if it is another one by now.",
    "schema": {"type": "string", "pattern": '^"[0-9]{1,18}"$'},
}
_NUMBERS = ("id", "seq")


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
            "description": "A distributed inventory. Without a credential a request has the rights "
            "of the application.",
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
    # What is asked of the cluster itself may be repeated without a key.
    if each.method != "GET" and not each.path.startswith(("/cluster/", "/revocations/")):
        parameters.append(_KEY)
        if each.compares:
            parameters.append(_IF_MATCH)
    found: dict[str, Any] = {
        "operationId": each.name,
        "summary": each.summary,
        "parameters": parameters,
        "responses": {
            str(each.status): {
                "description": "Done",
                "content": {each.media: {"schema": schemas.of(each.gives)}},
            },
            "default": {
                "description": "Refused, unavailable or unknown",
                "content": {
                    "application/problem+json": {"schema": {"$ref": "#/components/schemas/Problem"}}
                },
            },
        },
    }
    done = found["responses"][str(each.status)]
    if each.status == 204:
        del done["content"]
    elif each.media in EXPORT_MEDIA.values():
        done["content"] = {media: {} for media in EXPORT_MEDIA.values()}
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
    kind = {"type": "integer", "minimum": 1} if name in _NUMBERS else {"type": "string"}
    return {"name": name, "in": "path", "required": True, "schema": kind}


def _query(kind: type[msgspec.Struct], schemas: Schemas) -> list[dict[str, Any]]:
    found = schemas.inline(kind)
    return [
        {"name": name, "in": "query", "required": name in found["required"], "schema": schema}
        for name, schema in found["properties"].items()
    ]
