"""Parsing of Idempotency-Key headers, and tracking of keys that may have been applied."""

import re
from collections import Counter, OrderedDict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress

from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.client.attempts import still_unknown
from distinv.client.client import InventoryClient
from distinv.errors import (
    DistinvError,
    InvalidRequest,
    PermissionDenied,
    Unavailable,
    VersionMismatch,
)
from distinv.web.problems import RequestError

KEYS_KEPT = 50_000
"""Number of recently applied keys to remember; they take about 6 MB."""

_QUOTED = re.compile(r'"((?:[^"\\]|\\["\\])*+)"')
_ESCAPE = re.compile(r"\\(.)")


def key_as_sent(headers: Mapping[str, str]) -> str | None:
    """Return the Idempotency-Key header decoded as UTF-8; headers arrive decoded as Latin-1."""
    key = headers.get("idempotency-key")
    if key is None or key.isascii():
        return key
    try:
        return key.encode("latin-1").decode("utf-8")
    except UnicodeDecodeError:
        raise RequestError(
            400, "invalid_request", "Idempotency-Key must be ASCII or UTF-8."
        ) from None


def unquoted(key: str) -> str:
    """Unquote a key that is a structured-field string (RFC 8941). Other keys are unchanged."""
    found = _QUOTED.fullmatch(key)
    return _ESCAPE.sub(r"\1", found[1]) if found else key


async def is_stored(client: InventoryClient, key: str) -> bool:
    with suppress(InvalidRequest):  # The quotes can make a key too long.
        found = await backend_of(client).query(query_builders.resolve(key))
        return not found.is_absent
    return False


class KeysInUse:
    """Tracks the idempotency keys of requests that may have been applied.

    If a retry of such a request fails, the response must not say "not applied". The inventory
    client does similar tracking, but it knows nothing about HTTP requests and responses.
    """

    def __init__(self, client: InventoryClient) -> None:
        self._client = client
        self._open = Counter[str]()
        self._applied: OrderedDict[int, None] = OrderedDict()
        """Hashed idempotency keys of the commands that may have been applied.

        A hash collision is safe: it only turns "not applied" (503) into "outcome unknown" (504).
        """

    @contextmanager
    def request(self, key: str | None) -> Iterator[None]:
        if key is None:
            yield
            return
        self._open[key] += 1
        try:
            yield
        except BaseException:  # The request was cancelled, or hit a bug.
            self.may_be_applied(key)
            raise
        finally:
            self._open[key] -= 1
            if not self._open[key]:
                del self._open[key]

    def may_be_applied(self, key: str | None) -> None:
        if key is not None:
            self._applied[hash(key)] = None
            if len(self._applied) > KEYS_KEPT:
                self._applied.popitem(last=False)

    def checked(
        self, key: str | None, error: DistinvError | RequestError
    ) -> DistinvError | RequestError:
        """Return the error to report for a failed request.

        The result is OutcomeUnknown if another request with the same key may have been applied, and
        `error` otherwise. Call this inside a `request` block.
        """
        cause = Unavailable() if isinstance(error, RequestError) and error.status == 503 else error
        if key is None or not isinstance(cause, Unavailable | PermissionDenied | VersionMismatch):
            return error
        is_open_or_applied = self._open[key] > 1 or hash(key) in self._applied
        if is_open_or_applied and not isinstance(cause, PermissionDenied):
            return still_unknown(key, cause)
        found = backend_of(self._client).attempts.checked(key, cause)
        return error if found is cause else found
