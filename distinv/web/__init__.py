"""HTTP interface to an inventory; see `make_app`. Requires `distinv[web]`.

The application is a client of the cluster: the servers validate the commands and enforce the
rights. Start with `operations`, which declares each path with its input and output types. Then read
`app`, which runs an operation with the help of these modules:

- `guards` limits concurrency and checks the request's origin, and `access` selects the client for
  its credential. `cookies` finds the credential of a browser.
- `bodies` reads the body, and `requests` has the types into which it is decoded.
- `idempotency` and `conditions` handle the headers `Idempotency-Key` and `If-Match`.
- `problems` turns an error into a response.

An *operation* here is an HTTP method and path with its handler, and not a part of a command. A
*problem* is an error response in the format of RFC 9457. A *feed* is the one watch that all event
streams of a client share (see `watching`).

`checkouts`, `cluster` and `files` declare further operations. `page/` is the user interface for
browsers, and has its own map. On a first reading, skip `openapi`, `schemas` and `docstrings` (the
generated OpenAPI document), `protocol` (changes to uvicorn), `tls`, `cors`, `prefix`, `metrics`
and `migrations/`.
"""

from distinv.web.app import make_app

__all__ = ["make_app"]
