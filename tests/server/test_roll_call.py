"""The startup identity check: it detects duplicates without disturbing other servers."""

from __future__ import annotations

from itertools import count
from random import Random

import pytest
from attrs import evolve
from virtual_cluster import log_of

from distinv import config
from distinv.credentials import make_claims
from distinv.entry import NodeId
from distinv.server.roll_call import CALLS, RollCall
from distinv.testing.virtual_hosts import Server
from distinv.testing.virtual_network import BROADCAST, Host, VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.codec import encode
from distinv.wire.frame import parse_header_untrusted
from distinv.wire.keyring import make_credential, seal_for
from distinv.wire.messages import Claim

SETTINGS = config.lan()
WINDOW_US = SETTINGS.timing.roll_call_us
VOTER, STRANGER = NodeId(1), NodeId(0x5712A)
KEY = bytes(32)


@pytest.fixture
def network() -> VirtualNetwork:
    network = VirtualNetwork(config=SETTINGS, key=KEY)
    network.recorded = []
    return network


def sent(network: VirtualNetwork, source: Host) -> list[bytes]:
    return [data for address, _, data in network.recorded if address == source.address]


class Asker(Host):
    """A process at 10.0.0.<number> that runs the identity check for the server `node`."""

    def __init__(self, network: VirtualNetwork, number: int, boot: int, node: int = VOTER) -> None:
        super().__init__(network, (f"10.0.0.{number}", 4747))
        self.boot = boot
        self.told: list[str] = []
        self.roll = RollCall(
            node=NodeId(node),
            boot=boot,
            make_endpoint=lambda: network.endpoint(STRANGER, boot=1_000 + boot),
            targets=lambda: [BROADCAST],
            timing=network.config.timing,
            limits=network.config.limits,
            random=Random(number),
            tell=lambda text, level: self.told.append(text),
            now=network.now,
        )
        self.wake()

    def receive(self, data: bytes, source: Address) -> None:
        self.roll.receive(data, source, self.network.now)

    def turn(self) -> None:
        """Keep running turns after the check is over, to show that nothing more is sent."""
        now = self.network.now
        self.roll.on_deadline(now)
        self.finish_turn(self.roll.flush(now), now + 1_000)


def voter(network: VirtualNetwork, number: int, boot: int, node: int = VOTER) -> Server:
    """Start a complete server at 10.0.0.<number> as voter `node` out of voters 1, 2 and 3."""
    log = log_of(77, 1, has_client_data=False, voters=3)
    server = Server(network, number, log, node=node, expect=3, election="silent")
    server.start(endpoint=network.endpoint(node, boot=boot), random=Random(boot))
    return server


def test_identity_check_passes_without_a_reply(network: VirtualNetwork) -> None:
    asker = Asker(network, 1, boot=1)
    network.run(WINDOW_US - 1)
    assert not asker.roll.over(WINDOW_US - 1)
    assert asker.roll.over(WINDOW_US)
    assert asker.roll.refusal is None


def test_identity_check_sends_exactly_three_probes(network: VirtualNetwork) -> None:
    asker = Asker(network, 1, boot=1)
    Asker(network, 2, boot=9, node=2)
    network.run(3 * WINDOW_US)
    assert len(sent(network, asker)) == CALLS


def test_identity_check_spaces_probes_evenly(network: VirtualNetwork) -> None:
    roll, now, times = Asker(network, 1, boot=1).roll, 0, []
    while not roll.over(now):
        now = roll.deadline()
        times.append(now)
        roll.on_deadline(now)
    assert times == [0, WINDOW_US // 3, 2 * WINDOW_US // 3, WINDOW_US]


def test_running_server_prevents_its_copy_from_starting(network: VirtualNetwork) -> None:
    elder = voter(network, 1, boot=5)
    network.run(1_000_000)
    copy = Asker(network, 2, boot=3)  # A lower boot number does not help the copy.
    network.run(5_000)
    assert copy.roll.over(network.now)
    assert "another process at 10.0.0.1:4747 has this server's identity" in str(copy.roll.refusal)
    (alarm,) = elder.logged("identity")
    assert "another process at 10.0.0.2:4747 has this server's identity" in alarm
    assert elder.engine.neighbours.duplicates.displaced is None


@pytest.mark.parametrize("lost", range(CALLS))
def test_any_one_of_three_probes_detects_the_duplicate(network: VirtualNetwork, lost: int) -> None:
    voter(network, 1, boot=5)
    network.run(10_000)
    copy, calls = Asker(network, 2, boot=3), count()
    network.intercept = lambda source, *_: source != copy.address or next(calls) >= lost
    network.run(WINDOW_US)
    assert copy.roll.refusal is not None


def test_other_servers_ignore_the_identity_check(network: VirtualNetwork) -> None:
    """Their links to the original process are unaffected."""
    servers = [voter(network, number, boot=5 + number, node=number) for number in (1, 2, 3)]
    network.run(2_000_000)
    known = servers[1].engine.endpoint
    assert known.connected(NodeId(1))
    copy = Asker(network, 4, boot=3)
    network.run(WINDOW_US)
    assert copy.roll.refusal is not None
    assert known.address_of(NodeId(1)) == servers[0].address
    assert not known.connected(STRANGER)
    answered = {source for source, to, _ in network.recorded if to == copy.address}
    assert answered == {servers[0].address}


def test_identity_check_sends_nothing_under_the_real_id(network: VirtualNetwork) -> None:
    """The check also ignores peers that knew the server's previous run at this address."""
    neighbour = voter(network, 2, boot=6, node=2)
    voter(network, 1, boot=5)
    network.run(2_000_000)
    assert neighbour.engine.endpoint.connected(NodeId(1))
    asker = Asker(network, 1, boot=7)
    neighbour.engine.endpoint.send(NodeId(1), b"to the earlier run", network.now)
    neighbour.engine.endpoint.send_to(asker.address, b"no message at all", network.now)
    neighbour.wake()
    network.recorded = []
    network.run(WINDOW_US)
    said = [parse_header_untrusted(data) for data in sent(network, asker)]
    assert len(said) == CALLS
    assert {(each.sender, each.sender_boot, each.receiver_boot) for each in said} == {
        (STRANGER, 1_007, 0)
    }
    assert any(to == asker.address for _, to, _ in network.recorded)
    assert asker.roll.refusal is None


@pytest.mark.parametrize("difference_us", [0, 1_000, 7_000, WINDOW_US // 3, WINDOW_US // 2])
@pytest.mark.parametrize("boots", [(1, 2), (2, 1)])
def test_only_one_of_two_simultaneous_copies_starts(
    network: VirtualNetwork, difference_us: int, boots: tuple[int, int]
) -> None:
    one = Asker(network, 1, boot=boots[0])
    if difference_us:
        network.run(difference_us)
    other = Asker(network, 2, boot=boots[1])
    network.run(2 * WINDOW_US)
    low, high = sorted((one, other), key=lambda each: each.boot)
    assert low.roll.refusal is None
    assert high.roll.refusal is not None
    assert len(low.told) == 1


def test_later_copy_yields_regardless_of_boot_number(
    network: VirtualNetwork,
) -> None:
    first = Asker(network, 1, boot=9)
    network.run(WINDOW_US)
    voter(network, 1, boot=9)
    second = Asker(network, 2, boot=1)
    network.run(WINDOW_US)
    assert first.roll.refusal is None
    assert second.roll.refusal is not None


def test_different_servers_can_check_identity_concurrently(network: VirtualNetwork) -> None:
    one, other = Asker(network, 1, boot=1), Asker(network, 2, boot=2, node=2)
    network.run(WINDOW_US)
    assert one.roll.refusal is None
    assert other.roll.refusal is None


def test_zero_window_disables_identity_check() -> None:
    settings = evolve(SETTINGS, timing=evolve(SETTINGS.timing, roll_call_us=0))
    roll = Asker(VirtualNetwork(config=settings, now=5), 1, boot=1).roll
    assert roll.over(5)
    roll.on_deadline(5)
    assert roll.flush(5) == []


# --- duplicates missed at startup -----------------------------------------------------------------


def test_running_duplicates_are_detected_when_partition_heals(network: VirtualNetwork) -> None:
    """The two were partitioned during the second one's check. The newer process must stop."""
    elder = voter(network, 1, boot=9)
    network.run(100_000)
    newer = voter(network, 2, boot=3)
    network.partition([elder], [newer])
    network.run(10_000_000)
    assert newer.engine.neighbours.duplicates.displaced is None
    network.blocked.clear()
    network.run(2 * SETTINGS.timing.beacon_us)
    assert newer.engine.neighbours.duplicates.displaced is not None
    assert elder.engine.neighbours.duplicates.displaced is None
    (alarm,) = elder.logged("identity")
    assert "10.0.0.2:4747" in alarm


def test_replay_of_earlier_run_does_not_stop_a_server(network: VirtualNetwork) -> None:
    """The replayed datagrams trigger one probe, which gets no reply."""
    first = voter(network, 1, boot=5)
    voter(network, 2, boot=6, node=2)
    network.run(1_000_000)
    again = voter(network, 1, boot=7)
    for data in sent(network, first):
        again.receive(data, ("10.0.0.9", 9))
    network.run(1_000_000)
    assert [to for _, to, _ in network.recorded].count(("10.0.0.9", 9)) == 1
    assert again.engine.neighbours.duplicates.displaced is None
    assert not again.logged("identity")


def test_credential_holder_cannot_block_server_startup(network: VirtualNetwork) -> None:
    """The client claims the server's id."""
    asker = Asker(network, 1, boot=7)
    roll = asker.roll
    till = network.endpoint(9, seal=seal_for(make_credential(KEY, make_claims("till-7", "read"))))
    roll.on_deadline(0)
    till.send_to(asker.address, encode(Claim(1, 5, 99)), 0)
    ((_, data),) = till.flush(0)
    asked = len(roll.flush(0))
    roll.receive(data, ("10.0.0.9", 5_000), 1_000)
    assert (asked, roll.flush(1_000)) == (1, []), "the client must get neither a reply nor a probe"
