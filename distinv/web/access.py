"""Whose rights a request has: those of the application's own file, or of a bearer's credential.

A credential means here what it means everywhere: whoever bears it speaks to the cluster by a client
of its own, under its own name, and the servers judge.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import anyio
from anyio.abc import TaskGroup

from distinv.client.client import InventoryClient
from distinv.credentials import CREDENTIAL_PREFIX, Credential, read_credential
from distinv.errors import ConfigError, DistinvError, Unavailable
from distinv.web.problems import Refused, busy

LOGGER = logging.getLogger("distinv.web")

OpenClient = Callable[[Credential], InventoryClient]
"""Makes a client of the same cluster with somebody's credential."""

CLIENTS_MAX = 100
"""Bearers whose clients are kept open. Who comes then takes the place of who rested longest."""

WHO = {"WWW-Authenticate": 'Bearer realm="distinv"'}


class _Bearer:
    def __init__(self, client: InventoryClient) -> None:
        self.client = client
        self.requests = 0
        self.opened = anyio.Event()
        self.problem: DistinvError | None = None
        self.end = anyio.Event()


class Access:
    def __init__(
        self, own: InventoryClient, open_client: OpenClient | None, *, needs_credential: bool
    ) -> None:
        """`needs_credential`: nobody has the rights of the application's own file."""
        self._own = own
        self._open_client = open_client
        self._needs_credential = needs_credential
        self._bearers: dict[str, _Bearer] = {}
        """By credential; who came last is last."""
        self._group: TaskGroup | None = None
        self._open: list[InventoryClient] = [own]
        self._retries_of_closed = 0

    def retries(self) -> int:
        """Commands that any of the clients has sent again."""
        return self._retries_of_closed + sum(map(_retries_of, self._open))

    @property
    def takes_credentials(self) -> bool:
        return self._open_client is not None or self._needs_credential

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """While this is entered bearers are served."""
        async with anyio.create_task_group() as self._group:
            yield
            self._group.cancel_scope.cancel()
        self._group = None
        self._bearers.clear()

    @asynccontextmanager
    async def client(self, authorization: str | None) -> AsyncIterator[InventoryClient]:
        """The client for a request; without `authorization`, check `OwnRights` first.

        Raises Refused.
        """
        if authorization is None:
            yield self._own
            return
        bearer = self._bearer(authorization)
        bearer.requests += 1
        try:
            await bearer.opened.wait()
            if bearer.problem is not None:
                raise bearer.problem
            yield bearer.client
        finally:
            bearer.requests -= 1

    def _bearer(self, authorization: str) -> _Bearer:
        token, credential = _read(authorization)
        if self._open_client is None or self._group is None:
            raise Refused(501, "no_credentials", "This application takes no credentials.")
        bearer = self._bearers.pop(token, None)
        if bearer is None:
            self._make_room()
            bearer = _Bearer(self._open_client(credential))
            self._group.start_soon(self._serve, token, bearer)
        self._bearers[token] = bearer
        return bearer

    def _make_room(self) -> None:
        if len(self._bearers) < CLIENTS_MAX:
            return
        resting = next((each for each, one in self._bearers.items() if not one.requests), None)
        if resting is None:
            raise busy("Too many people with credentials are here at once: try again.")
        self._bearers.pop(resting).end.set()

    async def _serve(self, token: str, bearer: _Bearer) -> None:
        """A client is entered and left by one task."""
        try:
            async with bearer.client:
                bearer.opened.set()
                self._open.append(bearer.client)
                try:
                    await bearer.end.wait()
                finally:
                    self._open.remove(bearer.client)
                    self._retries_of_closed += _retries_of(bearer.client)
        except Exception as error:  # it may be anything, and nobody else has to suffer for it
            LOGGER.warning("the client of somebody with a credential has failed: %r", error)
            unknown = Unavailable("No client could be opened.")
            bearer.problem = error if isinstance(error, DistinvError) else unknown
        finally:
            bearer.opened.set()
            if self._bearers.get(token) is bearer:
                del self._bearers[token]


def _retries_of(client: InventoryClient) -> int:
    return client.counters()["command_retries"]


def _read(authorization: str) -> tuple[str, Credential]:
    scheme, _, token = authorization.partition(" ")
    token = token.strip().removeprefix(CREDENTIAL_PREFIX)
    if scheme.lower() != "bearer" or not token:
        raise Refused(
            401, "credential_needed", "Only `Authorization: Bearer CREDENTIAL` is known.", WHO
        )
    try:
        text = f"{CREDENTIAL_PREFIX}{token}".encode("ascii")
        return token, read_credential(text, "the header")
    except (ConfigError, UnicodeEncodeError):
        raise Refused(
            401,
            "credential_damaged",
            "This is no credential: send the last line of the file, whole.",
            WHO,
        ) from None
