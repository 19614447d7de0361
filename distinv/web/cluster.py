"""Operations on the cluster itself: its servers, and the names of credentials.

The cluster key cannot be changed over HTTP: it should never travel in a request.
"""

from __future__ import annotations

from datetime import datetime

from attrs import frozen

from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.client.status import ClusterStatus
from distinv.credentials.rights import RIGHTS
from distinv.web.operations import Call, operation
from distinv.web.requests import HandOver, Promotion, Removal


@frozen
class Identity:
    """Whose rights a request has. Without a name: those of the cluster key."""

    name: str | None
    may: tuple[str, ...]
    locations: tuple[str, ...] = ()
    expires: datetime | None = None


@frozen
class Revocation:
    """A name whose credentials are refused."""

    name: str
    since: datetime
    by: str


@frozen
class Revoked:
    """If the name has not been used lately, check its spelling."""

    used_lately: bool


async def _check_credential(call: Call) -> None:
    """Raise PermissionDenied for a revoked or expired credential, to which servers list themselves.

    Every valid credential may make this query, and a server answers it without a quorum.
    """
    if backend_of(call.client).claims is not None:
        await backend_of(call.client).query(query_builders.resolve("-", read="local"))


@operation("GET", "/cluster")
async def cluster(call: Call) -> ClusterStatus:
    """Who leads, who follows, and how far each server has come."""
    await _check_credential(call)
    return await call.client.cluster()


@operation("POST", "/cluster/hand-over", status=204)
async def transfer_leadership(call: Call, body: HandOver) -> None:
    """Let another voter lead, by default the best follower."""
    await _check_credential(call)
    await call.client.transfer_leadership(body.server)


@operation("POST", "/cluster/promote", status=204)
async def promote_server(call: Call, body: Promotion) -> None:
    """Give a server a vote."""
    await _check_credential(call)
    await call.client.promote_server(body.server)


@operation("POST", "/cluster/remove", status=204)
async def remove_server(call: Call, body: Removal) -> None:
    """Take a server's vote."""
    await _check_credential(call)
    await call.client.remove_server(body.server, confirmed=body.confirmed)


@operation("POST", "/cluster/leave", status=204)
async def dismiss_server(call: Call, body: Removal) -> None:
    """Take a server's vote, and let it stop."""
    await _check_credential(call)
    await call.client.dismiss_server(body.server, confirmed=body.confirmed)


@operation("GET", "/whoami")
async def whoami(call: Call) -> Identity:
    """What a server takes this request for."""
    claims = await call.client.whoami()
    if claims is None:
        return Identity(None, tuple(RIGHTS))
    return Identity(claims.name, claims.may_what, claims.locations, claims.expires)


@operation("GET", "/revocations")
async def revoked(call: Call) -> list[Revocation]:
    """The names that were revoked, the last one first."""
    return [Revocation(*each) for each in await call.client.revoked()]


@operation("PUT", "/revocations/{name}")
async def revoke_credentials(call: Call) -> Revoked:
    """Refuse whoever has this name, from now on."""
    return Revoked(await call.client.revoke_credentials(call.name))


@operation("DELETE", "/revocations/{name}", status=204)
async def allow_credentials(call: Call) -> None:
    """Take a revocation back."""
    await call.client.allow_credentials(call.name)
