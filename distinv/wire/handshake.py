"""A challenge-response handshake that verifies which process currently runs under a peer's id.

A peer's process (its boot id) is *adopted* only when it echoes a random challenge in a Hello. That
proves that the Hello was created after the challenge, by a holder of the key. All earlier datagrams
from that process are then treated as stale, so replaying recorded traffic can never revive an
earlier process or a closed link.

    A                                                    B
    Hello(challenge a, wants reply)                  ─►
                                                     ◄─  Hello(challenge b, echo a, wants reply)
    B is adopted; Hello(challenge a, echo b)         ─►
                                                         A is adopted

A process keeps the same challenge for as long as it keeps its state for the peer. If a peer's
challenge changes, it has therefore forgotten us and lost its link state.
"""

from __future__ import annotations

from enum import Enum, auto
from random import Random

from distinv.wire.frame import PROTOCOL_VERSIONS, Hello, common_protocol, encode_hello
from distinv.wire.seal import ReplayWindow

_RETIRED_KEPT = 4
"""Number of past boot ids to keep. This is enough to detect two processes that share an id."""


class HandshakeResult(Enum):
    """The result of processing a Hello."""

    NOTHING = auto()
    ADOPTED = auto()
    """The first process under this peer id has been verified."""
    RESTARTED = auto()
    """A new process has replaced the previously verified one."""
    FORGOTTEN = auto()
    """The verified process has dropped its state for us."""
    MISMATCH = auto()
    """The process passed the challenge, but has no protocol version in common with us."""
    DUPLICATE = auto()
    """A process that had been replaced is still alive, so two processes share this id."""


class Handshake:
    """Handshake state for one peer."""

    def __init__(
        self, random: Random, replay_window: int, speaks: tuple[int, int] = PROTOCOL_VERSIONS
    ) -> None:
        self._protocols = speaks
        self.boot = 0
        """Boot id of the peer's verified process, or 0 if there is none."""
        self.protocol = 0
        """The newest protocol version that both sides support."""
        self._random = random
        self._replay_window = replay_window
        self.seen = ReplayWindow(replay_window)
        """Replay window for datagrams from `boot`."""
        self._current_challenge = 0
        """The challenge that `boot` echoed when it was adopted."""
        self._next_challenge = self._new_challenge()
        """The challenge to send to any other process."""
        self._their_challenge = 0
        self._hello_counter = 0
        self._retired: tuple[int, ...] = ()
        self._incompatible: int | None = None
        """Boot id of a process that has no protocol version in common with us.

        We reply to its Hellos without requesting a reply. Neither side ever adopts the other, so
        they would otherwise exchange Hellos forever.
        """

    def is_newest(self, counter: int) -> bool:
        return counter == self.seen.highest

    def hello_to(self, boot: int, echo: int) -> bytes:
        """Return a Hello chunk for the process `boot`, or for any process if `boot` is 0."""
        challenge = (
            self._current_challenge
            if self.boot and boot in (0, self.boot)
            else self._next_challenge
        )
        wants_reply = not boot or boot not in (self.boot, self._incompatible)
        return encode_hello(challenge, echo, wants_reply, self._protocols)

    def probe(self) -> bytes:
        """Return a Hello chunk that makes the verified process reply without changing its state."""
        return encode_hello(self._current_challenge, self._their_challenge, True, self._protocols)

    def on_hello(
        self, hello: Hello, boot: int, counter: int, addressed_to_us: bool, *, silent: bool = False
    ) -> HandshakeResult:
        """Process a Hello from the process `boot`.

        If that is the verified process, the caller has already checked for a replay. `silent` means
        that the verified process has been silent for too long to be still alive.
        """
        if boot == self.boot:
            return self._on_known(hello, counter)
        if not addressed_to_us or hello.echo != self._next_challenge:
            return HandshakeResult.NOTHING
        if boot in self._retired and not silent:
            return HandshakeResult.DUPLICATE
        if not common_protocol(hello.speaks, self._protocols):
            self._incompatible = boot
            return HandshakeResult.MISMATCH
        return self._adopt(hello, boot, counter)

    def _on_known(self, hello: Hello, counter: int) -> HandshakeResult:
        if counter < self._hello_counter:
            return HandshakeResult.NOTHING  # A newer Hello has already arrived.
        self._hello_counter = counter
        if hello.challenge == self._their_challenge:
            return HandshakeResult.NOTHING
        self._their_challenge = hello.challenge
        return HandshakeResult.FORGOTTEN

    def _adopt(self, hello: Hello, boot: int, counter: int) -> HandshakeResult:
        before, self.boot = self.boot, boot
        self.seen = ReplayWindow(self._replay_window, floor=counter)
        self._current_challenge, self._next_challenge = self._next_challenge, self._new_challenge()
        self._their_challenge = hello.challenge
        self._hello_counter = counter
        self.protocol = common_protocol(hello.speaks, self._protocols)
        if not before:
            return HandshakeResult.ADOPTED
        others = [each for each in self._retired if each != boot]
        self._retired = (*others, before)[-_RETIRED_KEPT:]
        return HandshakeResult.RESTARTED

    def _new_challenge(self) -> int:
        return self._random.randrange(1, 1 << 64)
