"""Servers that find each other only through a listed address."""

LONG_ENOUGH_S = 5
"""Virtual time within which a promotion, a join or a dissolution would have happened."""


def listing(cluster, number, listed=0, *, at=None, **settings):
    """Return a server that lists the address of only one server."""
    port = 5000 + (number if at is None else at)
    servers = [f"127.0.0.1:{5000 + listed}"]
    return cluster.server(
        number, bind=f"127.0.0.1:{port}", servers=servers, discovery="static", **settings
    )
