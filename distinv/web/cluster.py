"""HTTP operations for cluster administration and credential revocation.

The cluster key cannot be changed over HTTP, because it should never travel in a request.
"""

from datetime import datetime

from attrs import frozen

from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.client.status import ClusterStatus, server_names
from distinv.credentials.rights import RIGHTS
from distinv.web.operations import ParsedRequest, operation
from distinv.web.requests import HandOver, Promotion, Removal, Switch


@frozen
class Identity:
    """The name and rights of a caller. The name is null for the cluster key."""

    name: str | None
    may: tuple[str, ...]
    locations: tuple[str, ...] = ()
    expires: datetime | None = None


@frozen
class Revocation:
    """A name whose credentials are revoked."""

    name: str
    since: datetime
    by: str


@frozen
class Revoked:
    """Result of a revocation.

    `used_lately` is false if no client has used the name recently, which suggests a typo.
    """

    used_lately: bool


async def _check_credential(call: ParsedRequest) -> None:
    """Raise PermissionDenied if the credential is revoked or expired.

    Servers do not check this for status requests, so this function sends a dummy query. The query
    needs no rights and no quorum.
    """
    if backend_of(call.client).claims is not None:
        await backend_of(call.client).query(query_builders.resolve("-", read="local"))


async def _server(call: ParsedRequest, given: str | int) -> str | int:
    """Check the credential, and return a server's name or id. A name takes precedence.

    An id may be a string, either in decimal or in hexadecimal as in the logs.
    """
    await _check_credential(call)
    names = server_names(await call.client.cluster())
    if given in names.values():
        return given
    ids = (node for node in names if given in (str(node), f"{node:016x}"))
    return next(ids, given)


@operation("GET", "/cluster")
async def cluster(call: ParsedRequest) -> ClusterStatus:
    """Return the leader, and the role and progress of each server."""
    await _check_credential(call)
    return await call.client.cluster()


@operation("POST", "/cluster/hand-over", status=204, is_repeatable=True)
async def transfer_leadership(call: ParsedRequest, body: HandOver) -> None:
    """Transfer leadership to another voter, by default the most up-to-date one."""
    await _check_credential(call)
    server = None if body.server is None else await _server(call, body.server)
    await call.client.transfer_leadership(server)


@operation("POST", "/cluster/switch", status=204, is_repeatable=True)
async def switch(call: ParsedRequest, body: Switch) -> None:
    """Change the election, the multicast or both on every server."""
    await _check_credential(call)
    await call.client.switch(election=body.election, multicast=body.multicast)


@operation("POST", "/cluster/promote", status=204, is_repeatable=True)
async def promote_server(call: ParsedRequest, body: Promotion) -> None:
    """Make a server a voter."""
    await call.client.promote_server(await _server(call, body.server))


@operation("POST", "/cluster/remove", status=204, is_repeatable=True)
async def remove_server(call: ParsedRequest, body: Removal) -> None:
    """Remove a server from the voters."""
    await call.client.remove_server(await _server(call, body.server), confirmed=body.confirmed)


@operation("POST", "/cluster/leave", status=204, is_repeatable=True)
async def dismiss_server(call: ParsedRequest, body: Removal) -> None:
    """Remove a server from the voters, and stop it."""
    await call.client.decommission_server(
        await _server(call, body.server), confirmed=body.confirmed
    )


@operation("GET", "/whoami")
async def whoami(call: ParsedRequest) -> Identity:
    """Return the caller's name and rights, as a server sees them."""
    claims = await call.client.whoami()
    if claims is None:
        return Identity(None, tuple(RIGHTS))
    return Identity(claims.name, claims.may_what, claims.locations, claims.expires)


@operation("GET", "/revocations")
async def revoked(call: ParsedRequest) -> list[Revocation]:
    """List the revoked names, most recent first."""
    return [Revocation(*each) for each in await call.client.revoked()]


@operation("PUT", "/revocations/{name}")
async def revoke_credentials(call: ParsedRequest) -> Revoked:
    """Revoke all credentials with this name."""
    return Revoked(await call.client.revoke_credentials(call.name))


@operation("DELETE", "/revocations/{name}", status=204)
async def allow_credentials(call: ParsedRequest) -> None:
    """Lift a revocation."""
    await call.client.allow_credentials(call.name)
