"""A restored cluster beside another cluster of its name."""

from pathlib import Path

import pytest
from support.server.namesake_site import Site

from distinv import calls
from distinv.cli.doctor.beacon_listener import Observations
from distinv.cli.doctor.duplicates import check_duplicate_clusters
from distinv.client.status_assembly import cluster_status
from distinv.config import SECOND
from distinv.entry import Voter, VoterSet
from distinv.errors import InvalidRequest, Unavailable
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.maintenance.new_cluster import first_records
from distinv.testing.virtual_hosts import Server


@pytest.fixture
def site():
    """A shop of three servers, s1 to s3."""
    site = Site(new_has_data=False)
    site.new.crash()
    site.connect()
    return site


def restore(site, number=30, **options):
    """Start a server on a copy of the shop's store."""
    backup = site.old[0].machine.snapshot_writer(Path())()
    head = backup.head
    machine = StateMachine.from_snapshot(backup.read(0, head.size_bytes), head)
    server = Server(site.network, number)
    voters = VoterSet("shop", 1_000 + number, (Voter(server.id, server.name),))
    machine.begin_cluster(voters)
    server.storage.recover()
    server.storage.commit(first_records(server.id, voters, head.position, head.time_us))
    server.storage.crash()
    server.start(machine=machine, **options)
    return server


def client_of(site, server):
    return site.client(targets=lambda: [server.address])


def error_of_write(site, client):
    now = site.network.now
    call = client.session.submit(calls.put_item("CUP").encode(), now, now + 10 * SECOND, None)
    return client.wait(call).error


def is_refused(site, server):
    error = error_of_write(site, client_of(site, server))
    return type(error) is Unavailable and "accepts no commands" in str(error)


def stop(servers):
    for server in servers:
        server.crash(keep_store=True)


def test_restored_cluster_refuses_commands_beside_the_live_one(site):
    restored = restore(site)
    client = client_of(site, restored)
    error = error_of_write(site, client)
    assert type(error) is Unavailable
    for server in site.old:
        assert f"{server.name} at {server.address[0]}:4747" in str(error)
    assert restored.logged("accepts no commands")
    assert site.read(client).error is None
    assert site.write(site.till)


def test_restored_cluster_searches_before_its_first_command(site):
    restored = restore(site)
    site.network.partition([restored], site.old)
    site.network.at(site.network.now + SECOND, site.connect)
    assert is_refused(site, restored)


def test_restored_cluster_opens_if_it_hears_nobody(site):
    restored = restore(site)
    stop(site.old)
    assert site.write(client_of(site, restored))


def test_leftover_closes_a_restored_cluster_until_it_stops(site):
    site.leave_one_server()
    restored = restore(site)
    site.run(20)
    assert is_refused(site, restored)
    stop(site.old[:1])
    site.run(10)
    assert is_refused(site, restored), "the old server may only be restarting"
    site.run(6)
    assert site.write(client_of(site, restored))
    assert restored.logged("the other cluster has stopped")


def test_restored_cluster_closes_if_a_namesake_appears_before_its_first_command(site):
    restored = restore(site)
    site.network.partition([restored], site.old)
    site.run(20)
    client = client_of(site, restored)
    now = site.network.now
    # A malformed command opens a session, but does not enter the log.
    malformed = client.session.submit(b"\xff", now, now + 10 * SECOND, None)
    assert type(client.wait(malformed).error) is InvalidRequest
    site.connect()
    site.run(6)
    assert "accepts no commands" in str(error_of_write(site, client))


def test_two_restores_of_one_backup_close_each_other(site):
    first = restore(site, 30)
    second = restore(site, 31)
    stop(site.old)
    assert is_refused(site, first)
    assert is_refused(site, second)


def test_namesake_without_data_does_not_close_a_restored_cluster(site):
    restored = restore(site)
    stop(site.old)
    site.new.start()
    assert site.write(client_of(site, restored))


def test_restored_cluster_stays_closed_across_a_restart(site):
    """The shop lists only its own servers, and has just answered the restored server's beacon."""
    stop(site.old)
    for server in site.old:
        server.start(targets=lambda: [each.address for each in site.old])
    site.run(3)
    restored = restore(site)
    site.run(0.1)
    stop([restored])
    restored.start()
    assert is_refused(site, restored)


@pytest.mark.slow
def test_restored_cluster_stays_closed_under_a_new_leader(site):
    restored = restore(site)
    joiners = [Server(site.network, number, expect=3) for number in (31, 32)]
    site.network.partition([restored, *joiners], site.old)
    for server in joiners:
        server.start()
    site.run(30)
    site.connect()
    site.run(6)
    servers = [restored, *joiners]
    assert all(server.machine.is_newly_restored for server in servers)
    stop([restored])
    site.run(5)
    (leader,) = [server for server in joiners if server.serves]
    assert is_refused(site, leader)


def test_namesake_never_closes_a_cluster_that_took_a_command(site):
    restored = restore(site)
    site.network.partition([restored], site.old)
    assert site.write(client_of(site, restored))
    site.connect()
    site.run(10)
    assert site.write(client_of(site, restored))
    stop([restored])
    restored.start()
    assert site.write(client_of(site, restored))


@pytest.mark.parametrize("running_s", [0.1, 5])
def test_new_client_chooses_the_live_cluster(site, running_s):
    restored = restore(site)
    site.run(running_s)
    client = site.client()
    site.network.partition([client], site.old)  # The client's first search reaches only the copy.
    site.run(0.05)
    site.connect()
    assert site.write(client)
    assert restored.machine.is_newly_restored


def test_status_and_doctor_name_the_servers_that_close_a_restored_cluster(site):
    site.leave_one_server()
    restored = restore(site)
    site.run(3)
    reply = restored.engine.control.status()
    (line,) = cluster_status([reply], {}).namesakes
    assert "accepts no commands" in line
    assert "stop its servers: s1 at 10.0.0.1:4747." in line
    (finding,) = check_duplicate_clusters("shop", reply.cluster_id, Observations(), [reply])
    assert finding.text == line
