"""The startup identity check: it detects duplicates without disturbing other servers."""

from itertools import count
from random import Random

import pytest
from attrs import evolve
from support.server.virtual_cluster import log_of

from distinv import config
from distinv.credentials import make_claims
from distinv.entry import NodeId
from distinv.server.peers.identity_check import PROBES, IdentityCheck
from distinv.testing.virtual_hosts import Server
from distinv.testing.virtual_network import BROADCAST, Host, VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.codec import encode
from distinv.wire.frame import parse_header_untrusted
from distinv.wire.keyring import make_credential, seal_for
from distinv.wire.messages import IdentityProbe

SETTINGS = config.lan()
WINDOW_US = SETTINGS.timing.identity_check_us
VOTER, STRANGER = NodeId(1), NodeId(0x5712A)
KEY = bytes(32)


@pytest.fixture
def network() -> VirtualNetwork:
    network = VirtualNetwork(config=SETTINGS, key=KEY)
    network.recorded = []
    return network


def sent(network: VirtualNetwork, source: Host) -> list[bytes]:
    return [data for address, _, data in network.recorded if address == source.address]


class CheckingProcess(Host):
    """A process at 10.0.0.<number> that runs the identity check for the server `node`."""

    def __init__(self, network: VirtualNetwork, number: int, boot: int, node: int = VOTER) -> None:
        super().__init__(network, (f"10.0.0.{number}", 4747))
        self.boot = boot
        self.logged: list[str] = []
        self.check = IdentityCheck(
            node=NodeId(node),
            boot=boot,
            make_endpoint=lambda: network.endpoint(STRANGER, boot=1_000 + boot),
            targets=lambda: [BROADCAST],
            timing=network.config.timing,
            limits=network.config.limits,
            random=Random(number),
            log=lambda text, level: self.logged.append(text),
            now=network.now,
        )
        self.wake()

    def receive(self, data: bytes, source: Address) -> None:
        self.check.receive(data, source, self.network.now)

    def turn(self) -> None:
        """Keep running turns after the check is over, to show that nothing more is sent."""
        now = self.network.now
        self.check.on_deadline(now)
        self.finish_turn(self.check.flush(now), now + 1_000)


def voter(network: VirtualNetwork, number: int, boot: int, node: int = VOTER) -> Server:
    """Start a complete server at 10.0.0.<number> as voter `node` out of voters 1, 2 and 3."""
    log = log_of(77, 1, has_client_data=False, voters=3)
    server = Server(network, number, log, node=node, expect=3, election="silent")
    server.start(endpoint=network.endpoint(node, boot=boot), random=Random(boot))
    return server


def test_identity_check_passes_without_a_reply(network: VirtualNetwork) -> None:
    process = CheckingProcess(network, 1, boot=1)
    network.run(WINDOW_US - 1)
    assert not process.check.over(WINDOW_US - 1)
    assert process.check.over(WINDOW_US)
    assert process.check.conflict is None


def test_identity_check_sends_exactly_three_probes(network: VirtualNetwork) -> None:
    process = CheckingProcess(network, 1, boot=1)
    CheckingProcess(network, 2, boot=9, node=2)
    network.run(3 * WINDOW_US)
    assert len(sent(network, process)) == PROBES


def test_identity_check_spaces_probes_evenly(network: VirtualNetwork) -> None:
    check, now, times = CheckingProcess(network, 1, boot=1).check, 0, []
    while not check.over(now):
        now = check.deadline()
        times.append(now)
        check.on_deadline(now)
    assert times == [0, WINDOW_US // 3, 2 * WINDOW_US // 3, WINDOW_US]


def test_running_server_prevents_its_copy_from_starting(network: VirtualNetwork) -> None:
    elder = voter(network, 1, boot=5)
    network.run(1_000_000)
    copy = CheckingProcess(network, 2, boot=3)  # A lower boot number does not help the copy.
    network.run(5_000)
    assert copy.check.over(network.now)
    assert "another process at 10.0.0.1:4747 has this server's identity" in str(copy.check.conflict)
    (alarm,) = elder.logged("identity")
    assert "another process at 10.0.0.2:4747 has this server's identity" in alarm
    assert elder.engine.peers.duplicates.displaced is None


@pytest.mark.parametrize("lost", range(PROBES))
def test_any_one_of_three_probes_detects_the_duplicate(network: VirtualNetwork, lost: int) -> None:
    voter(network, 1, boot=5)
    network.run(10_000)
    copy, calls = CheckingProcess(network, 2, boot=3), count()
    network.intercept = lambda source, *_: source != copy.address or next(calls) >= lost
    network.run(WINDOW_US)
    assert copy.check.conflict is not None


@pytest.mark.slow
def test_other_servers_ignore_the_identity_check(network: VirtualNetwork) -> None:
    """Their links to the original process are unaffected."""
    servers = [voter(network, number, boot=5 + number, node=number) for number in (1, 2, 3)]
    network.run(2_000_000)
    known = servers[1].engine.endpoint
    assert known.connected(NodeId(1))
    copy = CheckingProcess(network, 4, boot=3)
    network.run(WINDOW_US)
    assert copy.check.conflict is not None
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
    process = CheckingProcess(network, 1, boot=7)
    neighbour.engine.endpoint.send(NodeId(1), b"to the earlier run", network.now)
    neighbour.engine.endpoint.send_to(process.address, b"no message at all", network.now)
    neighbour.wake()
    network.recorded = []
    network.run(WINDOW_US)
    said = [parse_header_untrusted(data) for data in sent(network, process)]
    assert len(said) == PROBES
    assert {(each.sender, each.sender_boot, each.receiver_boot) for each in said} == {
        (STRANGER, 1_007, 0)
    }
    assert any(to == process.address for _, to, _ in network.recorded)
    assert process.check.conflict is None


@pytest.mark.parametrize("difference_us", [0, 1_000, 7_000, WINDOW_US // 3, WINDOW_US // 2])
@pytest.mark.parametrize("boots", [(1, 2), (2, 1)])
def test_only_one_of_two_simultaneous_copies_starts(
    network: VirtualNetwork, difference_us: int, boots: tuple[int, int]
) -> None:
    one = CheckingProcess(network, 1, boot=boots[0])
    if difference_us:
        network.run(difference_us)
    other = CheckingProcess(network, 2, boot=boots[1])
    network.run(2 * WINDOW_US)
    low, high = sorted((one, other), key=lambda each: each.boot)
    assert low.check.conflict is None
    assert high.check.conflict is not None
    assert len(low.logged) == 1


def test_second_process_with_the_same_id_stops_regardless_of_boot_number(
    network: VirtualNetwork,
) -> None:
    first = CheckingProcess(network, 1, boot=9)
    network.run(WINDOW_US)
    voter(network, 1, boot=9)
    second = CheckingProcess(network, 2, boot=1)
    network.run(WINDOW_US)
    assert first.check.conflict is None
    assert second.check.conflict is not None


def test_different_servers_can_check_identity_concurrently(network: VirtualNetwork) -> None:
    one, other = CheckingProcess(network, 1, boot=1), CheckingProcess(network, 2, boot=2, node=2)
    network.run(WINDOW_US)
    assert one.check.conflict is None
    assert other.check.conflict is None


def test_zero_window_disables_identity_check() -> None:
    settings = evolve(SETTINGS, timing=evolve(SETTINGS.timing, identity_check_us=0))
    check = CheckingProcess(VirtualNetwork(config=settings, now=5), 1, boot=1).check
    assert check.over(5)
    check.on_deadline(5)
    assert check.flush(5) == []


# --- duplicates missed at startup -----------------------------------------------------------------


@pytest.mark.slow
def test_running_duplicates_are_detected_when_partition_heals(network: VirtualNetwork) -> None:
    """The two were partitioned during the second one's check. The newer process must stop."""
    elder = voter(network, 1, boot=9)
    network.run(100_000)
    newer = voter(network, 2, boot=3)
    network.partition([elder], [newer])
    network.run(10_000_000)
    assert newer.engine.peers.duplicates.displaced is None
    network.blocked.clear()
    network.run(2 * SETTINGS.timing.beacon_us)
    assert newer.engine.peers.duplicates.displaced is not None
    assert elder.engine.peers.duplicates.displaced is None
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
    assert again.engine.peers.duplicates.displaced is None
    assert not again.logged("identity")


def test_client_cannot_block_startup_by_claiming_the_server_id(network: VirtualNetwork) -> None:
    """The client claims the server's id."""
    process = CheckingProcess(network, 1, boot=7)
    check = process.check
    till = network.endpoint(9, seal=seal_for(make_credential(KEY, make_claims("till-7", "read"))))
    check.on_deadline(0)
    till.send_to(process.address, encode(IdentityProbe(1, 5, 99)), 0)
    ((_, data),) = till.flush(0)
    asked = len(check.flush(0))
    check.receive(data, ("10.0.0.9", 5_000), 1_000)
    assert (asked, check.flush(1_000)) == (1, []), "the client must get neither a reply nor a probe"
