"""Two processes with the same id: which one stops, what is logged and which replies are ignored."""

from random import Random

import pytest
from attrs import define, field

from distinv import IdentityInUse
from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.server.peers.duplicate_identity import DuplicateIdentity
from distinv.transport.api import Address
from distinv.wire.messages import IdentityConflict, IdentityProbe

SECOND = 1_000_000
NODE = NodeId(0x2A)
LIMITS = Limits()
HERE: Address = ("10.0.0.1", 4747)
THERE: Address = ("10.0.0.2", 4747)


@define
class Process:
    """One of the two processes, with the messages that it logged."""

    boot: int
    since: int | None
    limits: Limits = LIMITS
    logged: list[tuple[str, str]] = field(factory=list)
    duplicates: DuplicateIdentity = field(init=False)

    def __attrs_post_init__(self) -> None:
        self.duplicates = DuplicateIdentity(
            node=NODE,
            boot=self.boot,
            since=self.since,
            random=Random(self.boot),
            timing=Timing(),
            limits=self.limits,
            log=lambda text, level: self.logged.append((text, level)),
        )

    def asks(self, other: Process, now: int, travel_us: int = 100) -> None:
        """Probe `other` and process its reply."""
        probe = self.duplicates.probe(now)
        (answer, *_) = other.duplicates.on_identity_probe(probe, HERE, now + travel_us)
        assert isinstance(answer, IdentityConflict)
        self.duplicates.on_identity_conflict(answer, THERE, now + 2 * travel_us)

    @property
    def stops(self) -> bool:
        return self.duplicates.displaced is not None


def both_ask(one: Process, other: Process, now: int) -> None:
    one.asks(other, now)
    other.asks(one, now)


@pytest.mark.parametrize("boots", [(1, 2), (2, 1)])
def test_newer_duplicate_stops_and_the_older_one_logs_an_error(boots: tuple[int, int]) -> None:
    elder, younger = Process(boots[0], since=0), Process(boots[1], since=50 * SECOND)
    both_ask(elder, younger, 60 * SECOND)
    assert younger.stops
    assert not elder.stops
    refusal = younger.duplicates.displaced
    assert isinstance(refusal, IdentityInUse)
    assert str(refusal).startswith(
        "another process at 10.0.0.2:4747 has this server's identity (000000000000002a) and "
        "started first, so this process is stopping"
    )
    assert "empty data directory" in str(refusal)
    assert "\n" not in str(refusal)
    ((text, level),) = elder.logged
    assert text.startswith("another process at 10.0.0.2:4747 has this server's identity")
    assert "The other process started later and will stop. This process keeps running" in text
    assert level == "error"
    assert not younger.logged


@pytest.mark.parametrize("boots", [(1, 2), (2, 1)])
def test_starting_process_yields_to_running_duplicate(boots: tuple[int, int]) -> None:
    """This holds even if the running process started in the same microsecond."""
    running, asking = Process(boots[0], since=SECOND), Process(boots[1], since=None)
    both_ask(running, asking, SECOND)
    assert asking.stops
    assert not running.stops


def test_process_with_the_higher_boot_number_stops_if_both_are_starting() -> None:
    low, high = Process(1, since=None), Process(2, since=None)
    both_ask(low, high, SECOND)
    assert high.stops
    assert not low.stops


def test_duplicate_with_higher_boot_number_stops_if_uptimes_are_equal() -> None:
    low, high = Process(1, since=0), Process(2, since=0)
    both_ask(low, high, SECOND)
    assert high.stops
    assert not low.stops


@pytest.mark.parametrize("difference_us", [1, 99, 100, 101, 199, 200, 201, 5_000])
@pytest.mark.parametrize("elder_boot", [1, 2])
def test_duplicates_never_both_keep_running(difference_us: int, elder_boot: int) -> None:
    """If they started almost together, both may stop, which is harmless."""
    elder, younger = Process(elder_boot, since=0), Process(3 - elder_boot, since=difference_us)
    both_ask(elder, younger, SECOND)
    assert younger.stops or elder.stops
    if difference_us > 200:
        assert not elder.stops


def test_network_delay_does_not_distort_uptime_comparison() -> None:
    """The probe and the reply each take one second to arrive."""
    elder, younger = Process(2, since=0), Process(1, since=5 * SECOND)
    elder.asks(younger, 10 * SECOND, travel_us=SECOND)
    younger.asks(elder, 10 * SECOND, travel_us=SECOND)
    assert younger.stops
    assert not elder.stops


def test_reply_with_unknown_nonce_is_ignored() -> None:
    process = Process(1, since=50 * SECOND)
    process.duplicates.probe(60 * SECOND)
    for nonce in range(100):
        process.duplicates.on_identity_conflict(
            IdentityConflict(NODE, nonce, 2, 100 * SECOND), THERE, 61 * SECOND
        )
    assert not process.stops
    assert not process.logged


def test_reply_about_another_id_is_ignored() -> None:
    process = Process(1, since=50 * SECOND)
    nonce = process.duplicates.probe(60 * SECOND).nonce
    process.duplicates.on_identity_conflict(
        IdentityConflict(NODE + 1, nonce, 2, 100 * SECOND), THERE, 61 * SECOND
    )
    assert not process.stops


def test_process_ignores_its_own_probes_and_replies() -> None:
    """Its messages can come back through a broadcast or a replay."""
    process = Process(1, since=50 * SECOND)
    probe = process.duplicates.probe(60 * SECOND)
    assert process.duplicates.on_identity_probe(probe, HERE, 60 * SECOND) == []
    process.duplicates.on_identity_conflict(
        IdentityConflict(NODE, probe.nonce, 1, 100 * SECOND), HERE, 60 * SECOND
    )
    assert not process.stops
    assert not process.logged


def test_probe_for_another_id_is_ignored() -> None:
    process = Process(1, since=0)
    assert process.duplicates.on_identity_probe(IdentityProbe(NODE + 1, 7, 2), THERE, SECOND) == []


def test_process_answers_a_probe_and_sends_a_probe_of_its_own() -> None:
    """The counter-probe lets both processes detect the duplicate."""
    process = Process(1, since=SECOND)
    answer, probe = process.duplicates.on_identity_probe(
        IdentityProbe(NODE, 7, 2), THERE, 3 * SECOND
    )
    assert answer == IdentityConflict(NODE, 7, 1, 2 * SECOND)
    assert isinstance(probe, IdentityProbe)
    assert (probe.node, probe.boot) == (NODE, 1)
    assert probe.nonce != 7


def test_probes_are_rate_limited_per_address() -> None:
    process, pause_us = Process(1, since=0), Timing().notice_us
    assert process.duplicates.on_own_id_seen(THERE, SECOND) is not None
    assert process.duplicates.on_own_id_seen(THERE, SECOND) is None
    assert process.duplicates.on_own_id_seen(HERE, SECOND) is not None
    assert process.duplicates.on_own_id_seen(THERE, SECOND + pause_us - 1) is None
    assert process.duplicates.on_own_id_seen(THERE, SECOND + pause_us) is not None


def test_process_keeps_probing_its_duplicate_until_it_gets_an_answer() -> None:
    """The losing process exits on the first reply that it receives, which could be any of them."""
    elder, younger = Process(1, since=0), Process(2, since=None)
    now, pause_us = SECOND, Timing().notice_us
    for _ in range(2):
        _, probe = elder.duplicates.on_identity_probe(younger.duplicates.probe(now), THERE, now)
        assert isinstance(probe, IdentityProbe)
    answer, *_ = younger.duplicates.on_identity_probe(probe, HERE, now)
    assert isinstance(answer, IdentityConflict)
    elder.duplicates.on_identity_conflict(answer, THERE, now)
    assert (
        len(
            elder.duplicates.on_identity_probe(
                younger.duplicates.probe(now), THERE, now + pause_us - 1
            )
        )
        == 1
    )
    assert (
        len(
            elder.duplicates.on_identity_probe(younger.duplicates.probe(now), THERE, now + pause_us)
        )
        == 2
    )


def test_mutual_probing_terminates() -> None:
    one, other = Process(1, since=0), Process(2, since=50 * SECOND)
    sides = [(one, THERE), (other, HERE)]
    messages: list[IdentityProbe | IdentityConflict] = [one.duplicates.probe(60 * SECOND)]
    for exchange in range(10):
        hearer, source = sides[(exchange + 1) % 2]
        answers: list[IdentityProbe | IdentityConflict] = []
        for message in messages:
            if isinstance(message, IdentityConflict):
                hearer.duplicates.on_identity_conflict(message, source, 60 * SECOND)
            else:
                answers += hearer.duplicates.on_identity_probe(message, source, 60 * SECOND)
        messages = answers
    assert messages == []
    assert other.stops
    assert len(one.logged) == 1


def test_duplicate_error_is_logged_once_a_minute_per_address() -> None:
    elder, younger = Process(1, since=0), Process(2, since=50 * SECOND)
    elder.asks(younger, 60 * SECOND)
    elder.asks(younger, 60 * SECOND + Timing().alarm_us - 1_000)
    assert len(elder.logged) == 1
    elder.asks(younger, 60 * SECOND + Timing().alarm_us)
    assert len(elder.logged) == 2


def test_error_names_the_first_duplicate_found() -> None:
    younger = Process(9, since=50 * SECOND)
    younger.asks(Process(1, since=0), 60 * SECOND)
    first = younger.duplicates.displaced
    younger.asks(Process(2, since=0), 61 * SECOND)
    assert younger.duplicates.displaced is first


def test_remembered_probes_and_addresses_are_bounded() -> None:
    process = Process(1, since=0, limits=Limits(notices_max=8))
    for port in range(1, 100):
        assert process.duplicates.on_own_id_seen(("10.0.0.3", port), SECOND) is not None
        assert max(process.duplicates.remembered) <= 8
    assert process.duplicates.remembered == (8, 8)
