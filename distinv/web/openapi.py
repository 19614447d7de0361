"""The OpenAPI document, generated from the registered operations."""

from functools import cache
from typing import Any, Literal, get_args, get_origin, get_type_hints

import msgspec

from distinv import __version__, errors, model
from distinv.api.json_values import details_of
from distinv.client.client import InventoryClient
from distinv.import_report import ImportReport
from distinv.model import Change, Item, Level, Progress, Reservation
from distinv.web.docstrings import description_of
from distinv.web.downloads import PERIOD_HEADER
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
    WARNING_HEADER: "Warns that the request may not have done what the caller meant.",
    PERIOD_HEADER: "The period, time zone and kind of date of a report or of `at`, as JSON.",
}
_ERRORS = [
    each
    for each in vars(errors).values()
    if isinstance(each, type) and issubclass(each, errors.DistinvError)
]
_BINARY = {"type": "string", "format": "binary"}


@cache
def document(*, lists_only: bool = False) -> dict[str, Any]:
    """Return the OpenAPI document.

    With `lists_only`, a field that accepts a map or a list is described as a list, because OpenAPI
    Generator cannot express that union.
    """
    schemas = Schemas(lists_only=lists_only)
    schemas.named("Problem", _problem_schema(schemas))
    paths: dict[str, dict[str, Any]] = {}
    for operation in OPERATIONS:
        paths.setdefault(operation.path, {})[operation.method.lower()] = _operation(
            operation, schemas
        )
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


def _operation(operation: Operation, schemas: Schemas) -> dict[str, Any]:
    """Describe an operation. The first paragraph of its docstring is its summary."""
    summary, _, description = description_of(operation.run.__doc__).partition("\n\n")
    found: dict[str, Any] = {
        "operationId": operation.name,
        "summary": summary,
        "parameters": _parameters(operation, schemas),
        "responses": _responses(operation, schemas),
    }
    if description:
        found["description"] = description
    if operation.body is not None:
        found["requestBody"] = {
            "required": any(field.required for field in msgspec.structs.fields(operation.body)),
            "content": {"application/json": {"schema": schemas.of(operation.body)}},
        }
    elif operation.takes_file:
        content = {"application/octet-stream": {"schema": _BINARY}}
        found["requestBody"] = {"required": True, "content": content}
    return found


def _has_etag(operation: Operation) -> bool:
    return operation.gives in (Item, Level, Reservation)


def _is_conditional_read(operation: Operation) -> bool:
    return operation.method == "GET" and _has_etag(operation)


def _parameters(operation: Operation, schemas: Schemas) -> list[dict[str, Any]]:
    """Describe the parameters in an operation's path, query string and headers."""
    parameters = [_part(operation, name, schemas) for name in operation.parts]
    if operation.query is not None:
        parameters += _query(operation.query, schemas)
    # Admin requests are idempotent, so they need no key.
    is_admin = operation.path.startswith(("/cluster/", "/revocations/"))
    if operation.takes_key and not is_admin:
        parameters.append(_key_parameter(operation))
    if operation.compares or _is_conditional_read(operation):
        parameters += _CONDITIONS
    if operation.media == EVENT_STREAM:
        parameters.append(_LAST_EVENT)
    return parameters


def _key_parameter(operation: Operation) -> dict[str, Any]:
    if operation.needs_key:
        return _KEY | {"required": True}
    if field := operation.needs_key_with:
        return _KEY | {"description": f"{_KEY['description']} Required with `{field}`."}
    return _KEY


def _responses(operation: Operation, schemas: Schemas) -> dict[str, Any]:
    """Describe an operation's responses by status. All errors share the default response."""
    success = {"description": "Success", "headers": _success_headers(operation)}
    if operation.status != 204:
        success["content"] = _content(operation, schemas)
    responses = {
        str(operation.status): success,
        "default": {
            "description": "The request was rejected, the cluster is unavailable, or the "
            "outcome is unknown",
            "headers": _error_headers(operation),
            "content": {"application/problem+json": {"schema": reference("Problem")}},
        },
    }
    if _is_conditional_read(operation):
        responses["304"] = {"description": "Not modified", "headers": _headers("ETag")}
    return responses


def _success_headers(operation: Operation) -> dict[str, Any]:
    names = []
    if _has_etag(operation):
        names.append("ETag")
    if operation.status == 201:
        names.append("Location")
    if operation.media in EXPORT_MEDIA.values():
        names += ["Content-Disposition", PERIOD_HEADER]
    if operation.name in ("export", "ledger", "level", "list_levels"):
        names.append(WARNING_HEADER)
    if operation.name in ("put_checkout", "list_checkouts"):
        names.append(WARNING_HEADER)
    return _headers(*names)


def _error_headers(operation: Operation) -> dict[str, Any]:
    names = ["Retry-After", "WWW-Authenticate"]
    if operation.name == "put_checkout":  # Its parcels stay booked if the rest is rejected.
        names.append(WARNING_HEADER)
    return _headers(*names)


def _headers(*names: str) -> dict[str, Any]:
    schema = {"type": "string"}
    return {name: {"description": RESPONSE_HEADERS[name], "schema": schema} for name in names}


def _content(operation: Operation, schemas: Schemas) -> dict[str, Any]:
    """Return the schema of a successful response for each of its media types."""
    if operation.media in EXPORT_MEDIA.values():
        return {
            media: {"schema": schemas.of(str) if media.startswith("text/") else _BINARY}
            for media in EXPORT_MEDIA.values()
        }
    if operation.media == EVENT_STREAM:
        return {operation.media: {"schema": {"type": "array", "items": _event(schemas)}}}
    return {operation.media: {"schema": schemas.of(operation.gives)}}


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


def _part(operation: Operation, name: str, schemas: Schemas) -> dict[str, Any]:
    """Describe a path parameter. Its choices are those of the client method's argument."""
    method = getattr(InventoryClient, operation.name, None)
    hint = get_type_hints(method).get(name) if method else None
    if get_origin(hint) is Literal:
        schema = schemas.of(hint)
    elif name in NUMBERS:
        schema = schemas.of(int) | {"minimum": 1}
    else:
        schema = schemas.of(str)
    return {"name": name, "in": "path", "required": True, "schema": schema}


def _query(kind: type[msgspec.Struct], schemas: Schemas) -> list[dict[str, Any]]:
    """Describe each field of `kind` as a parameter of the query string."""
    found = schemas.inline(kind, is_query=True)
    parameters = []
    for name, schema in found["properties"].items():
        parameter = {"name": name, "in": "query", "required": name in found["required"]}
        if "description" in schema:
            parameter["description"] = schema.pop("description")
        # Generators give an enum a better name if it is not part of a union with null.
        enum = next((member for member in schema.get("anyOf", ()) if "enum" in member), None)
        parameters.append(parameter | {"schema": enum or schema})
    return parameters


def _problem_schema(schemas: Schemas) -> dict[str, Any]:
    """Return one schema for all errors, in which the details of each error are optional.

    A union with a member for each code would be more exact, but few generators support one well.
    """

    def described(kind: Any, description: str) -> dict[str, Any]:
        return schemas.of(kind) | {"description": description}

    codes = sorted({error.code for error in _ERRORS} | {*get_args(RequestCode)})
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
    types = vars(model) | {"ImportReport": ImportReport}
    for name in dict.fromkeys([name for error in _ERRORS for name in details_of(error)]):
        having = [error for error in _ERRORS if name in details_of(error)]
        kind = get_type_hints(having[0].__init__, localns=types)[name]
        listed_codes = ", ".join([f"`{error.code}`" for error in having])
        details[name] = described(kind, f"With {listed_codes}.")
    return {
        "type": "object",
        "description": "RFC 9457 problem details. `code` is stable; later releases may add codes.",
        "properties": always | details,
        "required": [*always],
    }
