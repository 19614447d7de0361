"""A challenge-response handshake that verifies which process currently runs under a peer's id.

A peer's process, identified by its boot id, is *adopted* only when it echoes a random challenge in
a Hello. The echo proves that the Hello is recent and comes from a holder of the key. Datagrams sent
before this Hello are treated as stale, so replaying recorded traffic can never revive an earlier
process or a closed link.

    A                                                    B
    Hello(challenge a, wants reply)                  ─►
                                                     ◄─  Hello(challenge b, echo a, wants reply)
    B is adopted; Hello(challenge a, echo b)         ─►
                                                         A is adopted

A process keeps the same challenge for as long as it keeps its state for the peer. A new
challenge from a peer therefore means that the peer has forgotten us and lost its link state.
"""

from enum import Enum, auto
from random import Random

from distinv.wire.frame import Hello, common_protocol, encode_hello
from distinv.wire.seal import ReplayWindow
from distinv.wire.versions import PROTOCOL_VERSIONS

_RETIRED_KEPT = 4
"""Number of a peer's earlier boot ids that are remembered, to detect duplicate peer ids."""


class HandshakeResult(Enum):
    """The result of processing a Hello."""

    NOTHING = auto()
    ADOPTED = auto()
    """The first handshake with this peer has completed."""
    RESTARTED = auto()
    """A new process has replaced the previously verified one."""
    FORGOTTEN = auto()
    """The peer is still the same process, but it has forgotten about us."""
    MISMATCH = auto()
    """The process passed the challenge, but has no protocol version in common with us."""
    DUPLICATE = auto()
    """Two running processes use the same peer id."""


class Handshake:
    """Handshake state for one peer."""

    def __init__(
        self, random: Random, replay_window: int, speaks: tuple[int, int] = PROTOCOL_VERSIONS
    ) -> None:
        self._protocols = speaks
        self.boot = 0
        """Boot id of the peer process that completed the handshake, or 0 if none has."""
        self.protocol = 0
        """The newest protocol version that both sides support."""
        self._random = random
        self._replay_window = replay_window
        self.seen = ReplayWindow(replay_window)
        """Detects replayed datagrams from the peer's current process."""
        self._current_challenge = 0
        """The challenge that the peer's current process answered during the handshake."""
        self._next_challenge = self._new_challenge()
        """The challenge that the peer must answer when it first connects or restarts."""
        self._their_challenge = 0
        self._hello_counter = 0
        self._retired: tuple[int, ...] = ()
        self._incompatible: int | None = None
        """Boot id of a peer process that shares no protocol version with us.

        A handshake with this process can never complete. We answer its Hellos without requesting a
        reply, because otherwise both sides would exchange Hellos forever.
        """

    def is_newest(self, counter: int) -> bool:
        return counter == self.seen.highest

    def hello_to(self, boot: int, echo: int) -> bytes:
        """Return a Hello chunk addressed to the given boot id. A boot id of 0 matches any
        process.
        """
        challenge = (
            self._current_challenge
            if self.boot and boot in (0, self.boot)
            else self._next_challenge
        )
        wants_reply = not boot or boot not in (self.boot, self._incompatible)
        return encode_hello(challenge, echo, wants_reply, self._protocols)

    def probe(self) -> bytes:
        """Return a Hello chunk that only requests a reply. It does not change the peer's state."""
        return encode_hello(self._current_challenge, self._their_challenge, True, self._protocols)

    def on_hello(
        self, hello: Hello, boot: int, counter: int, addressed_to_us: bool, *, silent: bool = False
    ) -> HandshakeResult:
        """Handle a Hello. `boot` is the sender's boot id.

        If the Hello comes from the process that is already connected, the caller must first rule
        out a replay. `silent` means that the connected process is presumed dead after a long
        silence.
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
