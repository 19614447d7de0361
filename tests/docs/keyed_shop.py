"""An in-memory cluster whose users have credentials, in Python and on the command line."""

from contextlib import ExitStack, contextmanager
from functools import cache, partial

import httpx
import pytest
from anyio.from_thread import start_blocking_portal
from support.web.asgi_caller import Caller

from distinv import new_key
from distinv._util.concurrency.eventloop import steady_loop
from distinv.cli import connection
from distinv.cli.main import main, make_parser
from distinv.cli.options import CLUSTER_VARIABLE
from distinv.credentials import make_claims, write_credential
from distinv.sync.client import borrow
from distinv.testing import MemoryCluster
from distinv.web import make_app
from distinv.wire.key_file import KEY_VARIABLE
from distinv.wire.keyring import make_credential


@cache
def _parser(default_cluster):
    """Cache the parser, which is slow to build and depends only on DISTINV_CLUSTER."""
    return make_parser()


class KeyedCluster:
    """A server with a cluster key, which issues credentials and opens clients with them."""

    def __init__(self, stack, folder, name):
        self._stack = stack
        self._folder = folder
        self._key = new_key()
        options = {"loop_factory": steady_loop}
        self._portal = stack.enter_context(start_blocking_portal(backend_options=options))
        self._cluster = self._enter(MemoryCluster(1, name=name, key=self._key))

    def _enter(self, manager):
        return self._stack.enter_context(self._portal.wrap_async_context_manager(manager))

    def credential(self, may, *locations):
        """Write a credential with the given rights and locations, and return its path."""
        name = "-".join([*may.split(","), *locations])
        claims = make_claims(name, may=may, locations=locations)
        path = self._folder / f"{name}.key"
        path.touch(0o600)
        path.write_text(write_credential(make_credential(self._key, claims)))
        return path

    def sign_in(self, may, *locations):
        """Return a blocking client with the given rights and locations."""
        path = self.credential(may, *locations)
        return borrow(self._enter(self._cluster.client(path.stem, key=path)), self._portal)

    def http(self, may):
        """Return an `httpx.Client` for an HTTP API with the given rights."""
        client = self._enter(self._cluster.client(None, key=self.credential(may)))
        app = make_app(client, needs_credential=False, hosts=["localhost"])

        def forward(request):
            call = partial(Caller(app, **request.headers), body=request.content)
            response = self._portal.call(call, request.method, request.url.raw_path.decode())
            return httpx.Response(response.status, content=response.body)

        http = httpx.Client(base_url="http://localhost", transport=httpx.MockTransport(forward))
        return self._stack.enter_context(http)

    def run(self, credential, *arguments):
        """Run `distinv` on the in-memory network, and return its exit status."""

        def make_client(options, key):
            assert options.cluster == self._cluster.name
            return self._cluster.client(None, key=key)

        with pytest.MonkeyPatch.context() as patch:
            patch.setenv(CLUSTER_VARIABLE, self._cluster.name)
            patch.setenv(KEY_VARIABLE, str(credential))
            patch.setattr(connection, "make_client", make_client)
            patch.setattr(connection, "run_on", lambda backend, work: self._portal.call(work))
            # The hint would listen for other clusters on the real network.
            patch.setattr(connection, "with_cluster_hint", lambda options, work: work())
            patch.setattr("distinv.cli.main.make_parser", lambda _: _parser(self._cluster.name))
            return main(arguments)


@contextmanager
def open_shop(folder, name="shop"):
    with ExitStack() as stack:
        yield KeyedCluster(stack, folder, name)


def count(inventory, lines, location="main"):
    stocktake = inventory.open_count(location=location)
    inventory.record_count(stocktake, lines)
    inventory.apply_count(stocktake)


def stock(inventory, sku):
    return {level.location: level.on_hand for level in inventory.iter_levels(sku) if level.on_hand}
