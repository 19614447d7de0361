"""Who seals with what: servers, holders of the cluster key, and holders of a credential.

A credential's *ticket* is its claims, encrypted under a key that only holders of the cluster key
can derive, with a random nonce of its own; its *secret* is derived from the cluster key and the
ticket. The holder puts the ticket in front of every datagram and seals with the secret. So a server
finds out by itself who speaks and what they may do, keeps nothing, and answers under the same
secret. What is sealed with the cluster key, or with another secret, the holder cannot open.

A server may have several cluster keys for a while: so the key is changed while everything runs.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Container, Sequence

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from distinv.credentials import Claims, Credential, decode_claims, encode_claims
from distinv.entry import NodeId
from distinv.errors import BadDatagram
from distinv.wire.seal import (
    FINGERPRINT_BYTES,
    KEY_BYTES,
    KeySeal,
    Opener,
    PlainSeal,
    Seal,
    derive,
)

_NONCE_BYTES = 12
_HOLDERS_KEPT = 4_096
"""Of credentials that were used last; another one is read again in some 20 µs."""


def make_credential(key: bytes, claims: Claims, nonce: bytes = b"") -> Credential:
    """A credential under this cluster key: another one each time, also for the same claims.

    A simulation gives the `nonce`, which else is random and never used twice."""
    nonce = nonce or os.urandom(_NONCE_BYTES)
    ticket = nonce + _ticket_cipher(key).encrypt(nonce, encode_claims(claims), None)
    return Credential(
        claims, KeySeal(key).fingerprint, _ticket_print(key), ticket, _secret_of(key, ticket)
    )


def _ticket_cipher(key: bytes) -> AESGCM:
    return AESGCM(derive(key, b"distinv ticket", b"", KEY_BYTES))


def _ticket_print(key: bytes) -> bytes:
    return derive(key, b"distinv tickets", b"", FINGERPRINT_BYTES)


def _secret_of(key: bytes, ticket: bytes) -> bytes:
    return derive(key, b"distinv holder", ticket, KEY_BYTES)


# --- what a server knows of credentials -------------------------------------------------------


class Holder:
    """What a server has found out about one credential."""

    def __init__(self, claims: Claims, secret: bytes, key_print: bytes) -> None:
        self.claims = claims
        self.seal = KeySeal(secret)
        self.seal.key_print = key_print
        self._secret = secret
        self._last = NodeId(0), NodeId(0)

    def node_of(self, sender: NodeId) -> NodeId:
        """Whom to take a process of it for.

        Ids stand in clear in every header. What a holder calls itself counts among the processes of
        its own credential only: it cannot pass for a server, nor for another client.
        """
        if sender != self._last[0]:
            data = sender.to_bytes(8, "big")
            digest = derive(self._secret, b"distinv process", data, 8)
            self._last = sender, NodeId((int.from_bytes(digest, "big") >> 1) or 1)
        return self._last[1]


class ClusterSeal:
    """The cluster key, for who serves and for who may do everything."""

    overhead_bytes = KeySeal.overhead_bytes

    def __init__(self, key: bytes) -> None:
        """Raises ConfigError when the key has not 32 bytes."""
        self.key = key
        own = KeySeal(key)
        self.fingerprint = self.key_print = own.fingerprint
        self.seal, self.open_untrusted = own.seal, own.open_untrusted
        self._ticket_print = _ticket_print(key)
        self._tickets = _ticket_cipher(key)
        self._holders: dict[bytes, Holder] = {}
        """By ticket, in the order in which they were read."""

    def find_untrusted(self, fingerprint: bytes, sender: NodeId, sealed: bytes) -> Opener | None:
        if fingerprint != self._ticket_print:
            return None
        starts = 1 + sealed[0] if sealed else 0
        ticket = sealed[1:starts]
        holder = self._holders.get(ticket) or self._read_ticket_untrusted(ticket)
        seal = holder.seal
        return Opener(seal, seal, starts, holder.node_of(sender), holder.claims)

    def _read_ticket_untrusted(self, ticket: bytes) -> Holder:
        nonce = ticket[:_NONCE_BYTES]
        try:
            claims = decode_claims(self._tickets.decrypt(nonce, ticket[_NONCE_BYTES:], None))
        except (InvalidTag, ValueError):
            claims = None
        if claims is None:
            raise BadDatagram("ticket")
        if len(self._holders) >= _HOLDERS_KEPT:
            del self._holders[next(iter(self._holders))]
        holder = self._holders[ticket] = Holder(
            claims, _secret_of(self.key, ticket), self.key_print
        )
        return holder


class ClientSeal(ClusterSeal):
    """What a client with the cluster key speaks through.

    It opens no tickets: whoever has a credential is no server, and may not pass for one.
    """

    def find_untrusted(self, fingerprint: bytes, sender: NodeId, sealed: bytes) -> Opener | None:
        if fingerprint == self._ticket_print:
            raise BadDatagram("of another client")
        return None


class CredentialSeal:
    """What the holder of a credential speaks through."""

    def __init__(self, credential: Credential) -> None:
        self._ticket = bytes([len(credential.ticket)]) + credential.ticket
        self._own = KeySeal(credential.secret)
        self.fingerprint = credential.ticket_print
        self.overhead_bytes = KeySeal.overhead_bytes + len(self._ticket)
        self.key_print = credential.key_print
        """Of the cluster key that it was made with."""

    def seal(self, boot: int, counter: int, header: bytes, body: bytes) -> bytes:
        ticket = self._ticket
        return ticket + self._own.seal(boot, counter, header + ticket, body)

    def open_untrusted(self, boot: int, counter: int, header: bytes, sealed: bytes) -> bytes:
        raise BadDatagram("another credential")  # it looks for servers, and is heard by all

    def find_untrusted(self, fingerprint: bytes, sender: NodeId, sealed: bytes) -> Opener | None:
        if fingerprint == self._own.fingerprint:
            return Opener(self._own, self, 0, sender, None)
        if fingerprint == self.key_print:
            raise BadDatagram("between servers")
        return None


# --- several cluster keys ---------------------------------------------------------------------


KEYS_MAX = 4
"""A change of the key needs two; more are for changes that were never finished."""


class Keyring:
    """The cluster keys of one server: it seals with the first, and opens with all of them."""

    def __init__(
        self, keys: Sequence[bytes], keep: Callable[[Sequence[bytes]], None] = lambda _: None
    ) -> None:
        """`keep` stores the keys before they are in use. It may raise StorageError."""
        self.seals = [ClusterSeal(key) for key in keys]
        self._keep = keep
        self._offered: X25519PrivateKey | None = None

    @property
    def keys(self) -> list[bytes]:
        return [seal.key for seal in self.seals]

    def find(self, key_print: bytes) -> ClusterSeal | None:
        found = [seal for seal in self.seals if seal.key_print == key_print]
        return found[0] if found else None

    def offer(self) -> bytes:
        """A public key for whoever brings another cluster key: who has recorded all that is said
        here, and knows the present key, still does not learn the next one."""
        self._offered = self._offered or X25519PrivateKey.generate()
        return self._offered.public_key().public_bytes_raw()

    def add_untrusted(self, box: bytes, dropped: Container[bytes] = ()) -> str:
        """Open with another key as well. Returns why not, in words, or nothing."""
        key = None if self._offered is None else _open_box(self._offered, box)
        if key is None:
            return "it did not come whole: give the command again"
        key_print = KeySeal(key).key_print
        if key_print in dropped:
            return f"the key {key_print.hex()} has been dropped permanently: generate a new one"
        if self.find(key_print) is not None:
            return ""
        if len(self.seals) >= KEYS_MAX:
            return f"it has {len(self.seals)} keys already: drop one first"
        self._change([*self.seals, ClusterSeal(key)])
        return ""

    def use(self, key_print: bytes) -> str:
        """Seal with that key from now on."""
        seal = self.find(key_print)
        if seal is None:
            return f"it does not have the key {key_print.hex()}: add it first"
        self._change([seal, *[each for each in self.seals if each is not seal]])
        return ""

    def drop(self, key_print: bytes) -> str:
        """Open nothing with that key any more."""
        if self.seals[0].key_print == key_print:
            return f"it seals with the key {key_print.hex()}: use another one first"
        self._change([seal for seal in self.seals if seal.key_print != key_print])
        return ""

    def _change(self, seals: list[ClusterSeal]) -> None:
        if seals != self.seals:
            self._keep([seal.key for seal in seals])
            self.seals = seals


def make_box(public: bytes, key: bytes) -> bytes:
    """A cluster key that only who has offered this public key can read. Raises ValueError."""
    own = X25519PrivateKey.generate()
    shared = own.exchange(X25519PublicKey.from_public_bytes(public))
    own_public = own.public_key().public_bytes_raw()
    return own_public + _box_cipher(shared, own_public + public).encrypt(_ONCE, key, None)


def _open_box(private: X25519PrivateKey, box: bytes) -> bytes | None:
    theirs, sealed = box[:KEY_BYTES], box[KEY_BYTES:]
    public = private.public_key().public_bytes_raw()
    try:
        shared = private.exchange(X25519PublicKey.from_public_bytes(theirs))
        key = _box_cipher(shared, theirs + public).decrypt(_ONCE, sealed, None)
    except (InvalidTag, ValueError):
        return None
    return key if len(key) == KEY_BYTES else None


_ONCE = bytes(_NONCE_BYTES)
"""Each box has a key of its own."""


def _box_cipher(shared: bytes, both: bytes) -> AESGCM:
    return AESGCM(derive(shared, b"distinv box", both, KEY_BYTES))


# --- what a process seals with ----------------------------------------------------------------


def seal_for(secret: bytes | Credential | None, *, server: bool = False) -> Seal:
    """What a client, or a server, seals with that was given this."""
    if secret is None:
        return PlainSeal()
    if isinstance(secret, Credential):
        return CredentialSeal(secret)
    return ClusterSeal(secret) if server else ClientSeal(secret)
