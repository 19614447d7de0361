"""Conformance suite for multicast plugins: delivery is FIFO per sender, without gaps."""

from random import Random
from typing import ClassVar, Self

import pytest

from distinv.config import SECOND, Timing
from distinv.entry import NodeId
from distinv.multicast.api import MulticastFactory
from distinv.testing.conformance.multicast_harness import MulticastHarness
from distinv.testing.conformance.suite import DeterministicSuite, check_growth, deliver_noise, noise
from distinv.testing.simulator.simulation import simulate

TIMEOUT_US = 5 * SECOND
MESSAGES = 40
ACTIONS_MAX = 64
STATE_GROWTH_BYTES_MAX = 200_000
"""Limit on the plugin's memory growth while it receives malformed messages.

The limit leaves room for the plugin's repair buffers.
"""
SEEDS = 10


class MulticastSuite(DeterministicSuite):
    """Conformance tests for a multicast plugin.

    The core verifies every delivered message, so a faulty multicast can delay a cluster but cannot
    make it unsafe. The core does expect FIFO order without gaps: it treats a misordered message as
    a diverged log, and the repair costs at least one round trip.
    """

    factory: ClassVar[MulticastFactory]

    @classmethod
    def of(cls, factory: MulticastFactory) -> type[Self]:
        """Return a test class for the multicast plugin that `factory` creates."""
        return cls._of(factory=staticmethod(factory))

    # --- delivery -----------------------------------------------------------------------------

    @pytest.mark.parametrize("count", [1, 2, 3, 5])
    def test_without_faults_everything_arrives(self, count: int) -> None:
        """Without faults, each message is delivered once and in order, to its recipients only."""
        net = MulticastHarness(self.factory, count)
        net.send_many(MESSAGES)
        net.run(TIMEOUT_US)
        net.check_complete()

    def test_bodies_of_any_size_arrive(self) -> None:
        """Messages of any size are delivered, from a 50-byte heartbeat to a 1 MiB batch."""
        net = MulticastHarness(self.factory, 3)
        for size in (0, 1, 50, 1_200, 40_000, 1 << 20):
            net.send(1, b"%d " % size + bytes(size))
        net.run(TIMEOUT_US)
        net.check_complete()

    def test_equal_bodies_are_different_messages(self) -> None:
        """Equal messages are not deduplicated, because consecutive heartbeats can be identical."""
        net = MulticastHarness(self.factory, 3)
        for _ in range(10):
            net.send(1, b"still here")
        net.run(TIMEOUT_US)
        net.check_complete()

    def test_with_bad_datagrams_it_is_in_order_and_without_gaps_or_it_stalls(self) -> None:
        """Delivery stays in order when group datagrams are lost, duplicated or reordered.

        Links remain reliable. The plugin may stall, but must not skip a message.
        """
        for seed in range(12):
            net = MulticastHarness(
                self.factory, 4, seed=seed, loss=0.1 * (seed % 4), reordering=True
            )
            net.send_many(MESSAGES)
            net.run(TIMEOUT_US)
            net.check()

    def test_after_a_lost_link_nothing_old_is_delivered(self) -> None:
        """A link reset does not cause duplicate or out-of-order delivery.

        A reset drops the messages in flight to a peer, and the plugin is notified. The peer may
        miss the dropped messages, but must receive later messages without gaps.
        """
        for seed in range(12):
            net = MulticastHarness(
                self.factory, 3, seed=seed, loss=0.1 * (seed % 3), reordering=True
            )
            for _ in range(4):
                net.send_many(MESSAGES // 4)
                net.run(net.now + net.random.randrange(3_000))
                net.reset(1 + net.random.randrange(3), 1 + net.random.randrange(3))
            net.run(net.now + TIMEOUT_US)
            net.check()

    def test_after_a_lost_link_it_goes_on(self) -> None:
        """Delivery to a peer resumes after a link reset. The plugin need not resend lost
        messages.
        """
        net = MulticastHarness(self.factory, 3)
        net.send_many(5)
        net.run(SECOND)
        net.reset(1, 2)
        net.run(net.now + SECOND)
        for number in range(5):
            net.send(1, b"later %d" % number)
        net.run(net.now + TIMEOUT_US)
        net.check()
        net.check_arrived(1, 2, [b"later %d" % number for number in range(5)])

    def test_delivery_resumes_after_a_relay_crashes(self) -> None:
        """The other peers receive new messages, whichever peer has crashed.

        The crashed peer is no longer a recipient, and is reported to `on_peers_down`. A peer that
        has missed a message in the meantime is reported to `on_peer_lost`.
        """
        for count in (3, 5, 7):
            for relay in range(2, count + 1):
                self._crash_relay(MulticastHarness(self.factory, count), relay)

    def test_a_peer_that_comes_later_hears_all_from_then_on(self) -> None:
        """A peer that joins late receives all messages that are sent after it has joined."""
        net = MulticastHarness(self.factory, 4)
        for number in range(6):
            net.send(1, b"to two %d" % number, peers=(2, 3))
        net.run(SECOND)
        for number in range(6):
            net.send(1, b"to three %d" % number, peers=(2, 3, 4))
        net.run(net.now + TIMEOUT_US)
        net.check_complete()

    # --- deadlines ----------------------------------------------------------------------------

    def test_after_a_deadline_comes_a_later_one(self) -> None:
        """After `on_deadline()`, the next deadline is in the future, even if the call was late.

        A deadline that stays due would make the server spin.
        """
        for loss in (0.0, 0.5, 1.0):
            net = MulticastHarness(self.factory, 3, loss=loss)
            net.send_many(MESSAGES)
            net.run(TIMEOUT_US, late_us=SECOND)  # The harness checks each deadline.
            net.check()

    # --- malformed messages -------------------------------------------------------------------

    def test_garbage_does_no_harm(self) -> None:
        """Malformed messages cause neither an exception nor a flood of actions.

        Any process with the key can send to the group, even if it runs another version or another
        multicast plugin. A plugin has no list of members, so it may pass on any id that it reads.
        """
        random = Random(11)
        net = MulticastHarness(self.factory, 3)
        net.send_many(5)
        net.run(TIMEOUT_US)
        net.has_noise = True
        for body in noise(random, net.bodies()):
            actions = deliver_noise(net, body, "the multicast")
            assert len(actions) <= ACTIONS_MAX, f"{body[:40]!r} caused {len(actions)} actions"

    def test_garbage_is_not_remembered_without_bound(self) -> None:
        """Malformed messages use only bounded memory, because a server runs for months."""
        net = MulticastHarness(self.factory, 3)
        net.send_many(5)
        net.run(TIMEOUT_US)
        multicast, real = net.machines[NodeId(2)], net.bodies()
        check_growth(
            multicast, real, now=net.now, noise_bytes=300, growth_bytes_max=STATE_GROWTH_BYTES_MAX
        )

    # --- whole clusters -----------------------------------------------------------------------

    @pytest.mark.parametrize("seed", range(SEEDS))
    def test_clusters_under_faults_are_safe_and_live(self, seed: int) -> None:
        """Simulated clusters that use the plugin stay safe and make progress under faults."""
        outcome = simulate(seed, multicast=self.factory, strict=True)
        assert outcome.failure == "", f"seed {seed}: {outcome.failure}; {outcome.plan.describe()}"

    # --- helpers ------------------------------------------------------------------------------

    def _crash_relay(self, net: MulticastHarness, relay: int) -> None:
        _leader, *followers = net.alive()
        for number in range(5):
            net.send(1, b"before the crash %d" % number)
            net.run(net.now + SECOND)
        net.crash(relay)
        net.send(1, b"before the crash is noticed", followers)
        net.run(net.now + Timing().quorum_us)
        net.notice_crashes(1)
        later = [b"%d after the crash of server %d" % (number, relay) for number in range(5)]
        for body in later:
            net.send(1, body)
        net.run(net.now + TIMEOUT_US)
        net.check()
        for peer in followers:
            if peer != relay:
                net.check_arrived(1, peer, later)

    def _run_with_faults(self, *, seed: int) -> MulticastHarness:
        net = MulticastHarness(self.factory, 4, seed=seed, loss=0.2, reordering=True)
        net.send_many(MESSAGES)
        net.run(SECOND)
        net.reset(1, 2)
        net.send_many(MESSAGES)
        net.run(net.now + SECOND)
        return net
