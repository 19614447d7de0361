"""The cookie that keeps a visitor's credential.

A browser sends a cookie to every port of a host, so each cluster has a cookie of its own. Its name
has the cluster's id, which differs between namesakes and outlasts a rotation of the cluster key.
"""

from collections.abc import Mapping
from hashlib import blake2b

from distinv.api.backend import backend_of
from distinv.client.client import InventoryClient


def credential_cookie(client: InventoryClient, cookies: Mapping[str, str]) -> str:
    """Return the name of the cookie for the client's cluster. `cookies` are the request's."""
    backend = backend_of(client)
    # A cluster's name may have characters that a cookie's name must not have.
    name_hash = blake2b(backend.cluster_name.encode(), digest_size=4).hexdigest()
    prefix = f"distinv-credential-{name_hash}"
    if backend.cluster_id():
        return f"{prefix}-{backend.cluster_id():016x}"
    # No server has answered yet. A visitor who has signed in must not be asked to do so again.
    return next((name for name in cookies if name.startswith(prefix)), prefix)


def token_in_cookie(client: InventoryClient, cookies: Mapping[str, str]) -> str | None:
    """Return the visitor's credential, or None. A cluster without a key has no credentials."""
    if not backend_of(client).has_key:
        return None
    return cookies.get(credential_cookie(client, cookies))
