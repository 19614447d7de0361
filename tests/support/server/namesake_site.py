"""Two clusters with the same name on one virtual network."""

from distinv import calls
from distinv.api import query_builders
from distinv.config import SECOND
from distinv.entry import NO_BALLOT, ORIGIN, EntryKind, Voter, VoterSet, encode_voters, make_entry
from distinv.testing.virtual_hosts import Client, Server
from distinv.testing.virtual_network import VirtualNetwork

OLD = 100
NEW = 200


class Site:
    """Three servers of the cluster `OLD`, and one of `NEW`. They meet at `connect`."""

    def __init__(self, *, new_has_data=True):
        self.network = VirtualNetwork()
        self.clients = 0
        self.old = self._cluster(OLD, 1, 2, 3)
        (self.new,) = self._cluster(NEW, 9)
        self.network.partition(self.old, [self.new])
        self.run(2)
        self.till = self.client(targets=lambda: [each.address for each in self.old])
        assert self.write(self.till)
        if new_has_data:
            assert self.write(self.client(targets=lambda: [self.new.address]))
        self.run(1)

    def _cluster(self, cluster_id, *numbers):
        voters = VoterSet("shop", cluster_id, tuple(Voter(each, f"s{each}") for each in numbers))
        entry = make_entry(ORIGIN, NO_BALLOT, 0, EntryKind.VOTERS, encode_voters(voters))
        servers = [Server(self.network, each, [entry], node=each) for each in numbers]
        for server in servers:
            server.start()
        return servers

    def run(self, seconds):
        self.network.run(int(seconds * SECOND))

    def connect(self):
        self.network.blocked.clear()

    def client(self, **options):
        self.clients += 1
        return Client(self.network, (f"10.0.1.{self.clients}", 6_000), **options)

    def write(self, client):
        now = self.network.now
        call = client.session.submit(calls.put_item("MUG").encode(), now, now + 10 * SECOND, None)
        return client.wait(call).error is None

    def read(self, client, **options):
        now = self.network.now
        query = query_builders.level("MUG").encode()
        return client.wait(client.session.query(query, now, now + 10 * SECOND, **options))

    def newcomers(self, joins=0):
        """Start a client and an empty server, which hear the old cluster first."""
        client = self.client()
        server = Server(self.network, 20, expect=3)
        server.start(joins=joins)
        self.network.partition([client, server], [self.new])
        self.run(0.1)
        self.connect()
        return client, server

    def leave_one_server(self):
        for server in self.old[1:]:
            server.crash()
        self.run(10)
