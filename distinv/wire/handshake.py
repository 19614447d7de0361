"""Which process lives behind a peer's id now, proved and not guessed.

A peer's process (its boot) is believed only when a Hello of it repeats a random challenge that
this process drew for it: then the Hello was made after the challenge, by somebody with the key,
and every earlier datagram of that process is too old to count. Nothing recorded from the
network, of this process's time or before, can bring back an earlier process or a closed link.

    A                                                    B
    Hello(challenge a, wants answer)                 ─►
                                                     ◄─  Hello(challenge b, echo a, wants answer)
    B is adopted; Hello(challenge a, echo b)         ─►
                                                         A is adopted

A challenge stays the same for as long as the other side is to be known by it. So a peer whose
challenge has changed is one that forgot us, and has nothing left of the links.
"""

from __future__ import annotations

from enum import Enum, auto
from random import Random

from distinv.wire.frame import SPEAKS, Hello, common_protocol, encode_hello
from distinv.wire.seal import ReplayWindow

_RETIRED_KEPT = 4
"""Enough to recognise a second process under one id, which alternates with the first."""


class Meeting(Enum):
    """What a Hello proved."""

    NOTHING = auto()
    ADOPTED = auto()
    """The first process known under this id."""
    RESTARTED = auto()
    """Another process than the one known: that one is gone."""
    FORGOTTEN = auto()
    """The process known has forgotten us."""
    MISMATCH = auto()
    """It proved itself, and speaks no protocol that this process does."""
    DUPLICATE = auto()
    """A process taken for gone is alive: two processes have this id."""


class Handshake:
    """The state of knowing one peer."""

    def __init__(
        self, random: Random, replay_window: int, speaks: tuple[int, int] = SPEAKS
    ) -> None:
        self._speaks = speaks
        self.boot = 0
        """The process believed in, 0 for none."""
        self.protocol = 0
        """The newest that it and this process speak."""
        self._random = random
        self._replay_window = replay_window
        self.seen = ReplayWindow(replay_window)
        """The datagrams of `boot` that have come."""
        self._bond = 0
        """The challenge by which `boot` was adopted."""
        self._offer = self._draw()
        """The challenge for any other process."""
        self._their_challenge = 0
        self._hello_counter = 0
        self._retired: tuple[int, ...] = ()
        self._incompatible: int | None = None
        """A process without a common protocol. It is answered, but not asked to answer: neither
        side ever adopts the other, so they would greet each other for ever."""

    def is_newest(self, counter: int) -> bool:
        return counter == self.seen.highest

    def hello_to(self, boot: int, echo: int) -> bytes:
        """A Hello chunk for the process `boot` (0: whoever it is)."""
        challenge = self._bond if self.boot and boot in (0, self.boot) else self._offer
        wants_answer = not boot or boot not in (self.boot, self._incompatible)
        return encode_hello(challenge, echo, wants_answer, self._speaks)

    def probe(self) -> bytes:
        """A Hello chunk that the known process answers, and that changes nothing there."""
        return encode_hello(self._bond, self._their_challenge, True, self._speaks)

    def on_hello(
        self, hello: Hello, boot: int, counter: int, names_us: bool, *, silent: bool = False
    ) -> Meeting:
        """A Hello of process `boot`; one of `self.boot` has passed `seen`.

        `silent`: nothing has been heard of `self.boot` for longer than one that lives is silent.
        """
        if boot == self.boot:
            return self._on_known(hello, counter)
        if not names_us or hello.echo != self._offer:
            return Meeting.NOTHING
        if boot in self._retired and not silent:
            return Meeting.DUPLICATE
        if not common_protocol(hello.speaks, self._speaks):
            self._incompatible = boot
            return Meeting.MISMATCH
        return self._adopt(hello, boot, counter)

    def _on_known(self, hello: Hello, counter: int) -> Meeting:
        if counter < self._hello_counter:
            return Meeting.NOTHING  # overtaken
        self._hello_counter = counter
        if hello.challenge == self._their_challenge:
            return Meeting.NOTHING
        self._their_challenge = hello.challenge
        return Meeting.FORGOTTEN

    def _adopt(self, hello: Hello, boot: int, counter: int) -> Meeting:
        before, self.boot = self.boot, boot
        self.seen = ReplayWindow(self._replay_window, floor=counter)
        self._bond, self._offer = self._offer, self._draw()
        self._their_challenge = hello.challenge
        self._hello_counter = counter
        self.protocol = common_protocol(hello.speaks, self._speaks)
        if not before:
            return Meeting.ADOPTED
        others = [each for each in self._retired if each != boot]
        self._retired = (*others, before)[-_RETIRED_KEPT:]
        return Meeting.RESTARTED

    def _draw(self) -> int:
        return self._random.randrange(1, 1 << 64)
