"""Encryption keys of servers, of clients with the cluster key, and of clients with a credential.

A credential's *ticket* contains its claims, encrypted with a random nonce under a key derived from
the cluster key. Its *secret* is derived from the cluster key and the ticket. The holder prefixes
every datagram with the ticket and encrypts with the secret. A server can therefore recover the
sender's identity and permissions without storing anything, and reply under the same secret. The
holder cannot decrypt traffic under the cluster key or under any other secret.

A server can hold several cluster keys at once, which allows key rotation without downtime.

Rotation has the three steps of memberlist's keyring. memberlist encrypts the new key with the old
one, so a leaked key reveals its successor, whereas distinv uses a separate secret. Credentials need
no signature as in NATS, because the servers already share a key. Unlike macaroons, they cannot be
restricted by their holder, because a till has no need to delegate.
"""

import os
from collections.abc import Callable, Container, Sequence

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from distinv.credentials import Claims, Credential, decode_claims, encode_claims
from distinv.entry import NodeId
from distinv.errors import BadDatagram
from distinv.wire.key_file import key_from_bytes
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
"""Size of the cache of decrypted tickets. A cache miss costs about 20 µs."""


def make_credential(key: bytes, claims: Claims, nonce: bytes = b"") -> Credential:
    """Issue a credential under a cluster key.

    Args:
        key: The 32-byte cluster key, or the bytes of its file.
        claims: The holder's name and permissions.
        nonce: A fixed 12-byte nonce, for simulations only. By default it is random, so every call
            returns a different credential, even for the same claims.
    """
    key = key_from_bytes(key)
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


# --- credentials, as seen by a server ---------------------------------------------------------


class Holder:
    """The claims and seal that a server has derived from one ticket."""

    def __init__(self, claims: Claims, secret: bytes, key_print: bytes) -> None:
        self.claims = claims
        self.seal = KeySeal(secret)
        self.seal.key_print = key_print
        self._secret = secret
        self._last = NodeId(0), NodeId(0)

    def node_of(self, sender: NodeId) -> NodeId:
        """Map the id in a datagram's header to an id that is scoped to this credential.

        Ids are sent in cleartext in every header. Scoping them prevents a credential holder from
        impersonating a server or another client.
        """
        if sender != self._last[0]:
            data = sender.to_bytes(8, "big")
            digest = derive(self._secret, b"distinv process", data, 8)
            self._last = sender, NodeId((int.from_bytes(digest, "big") >> 1) or 1)
        return self._last[1]


class ClusterSeal:
    """The seal for a cluster key. It can also decrypt datagrams from clients with a credential."""

    overhead_bytes = KeySeal.overhead_bytes

    def __init__(self, key: bytes) -> None:
        """Raises ConfigError unless the key is 32 bytes long."""
        self.key = key
        own = KeySeal(key)
        self.fingerprint = self.key_print = own.fingerprint
        self.seal, self.open_untrusted = own.seal, own.open_untrusted
        self._ticket_print = _ticket_print(key)
        self._tickets = _ticket_cipher(key)
        self._holders: dict[bytes, Holder] = {}
        """Cache that maps each ticket to its decrypted contents. The oldest ticket comes first."""

    def find_untrusted(self, fingerprint: bytes, sender: NodeId, sealed: bytes) -> Opener | None:
        if fingerprint != self._ticket_print:
            return None
        body_offset = 1 + sealed[0] if sealed else 0
        ticket = sealed[1:body_offset]
        holder = self._holders.get(ticket) or self._read_ticket_untrusted(ticket)
        seal = holder.seal
        return Opener(seal, seal, body_offset, holder.node_of(sender), holder.claims)

    def _read_ticket_untrusted(self, ticket: bytes) -> Holder:
        nonce = ticket[:_NONCE_BYTES]
        try:
            claims = decode_claims(self._tickets.decrypt(nonce, ticket[_NONCE_BYTES:], None))
        except InvalidTag, ValueError:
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
    """The seal of a client that has the cluster key.

    It rejects datagrams that were encrypted with a credential. Otherwise another client could pose
    as a server.
    """

    def find_untrusted(self, fingerprint: bytes, sender: NodeId, sealed: bytes) -> Opener | None:
        if fingerprint == self._ticket_print:
            raise BadDatagram("of another client")
        return None


class CredentialSeal:
    """The seal of a client that has a credential."""

    def __init__(self, credential: Credential) -> None:
        self._ticket = bytes([len(credential.ticket)]) + credential.ticket
        self._own = KeySeal(credential.secret)
        self.fingerprint = credential.ticket_print
        self.overhead_bytes = KeySeal.overhead_bytes + len(self._ticket)
        self.key_print = credential.key_print
        """Fingerprint of the cluster key that issued the credential."""

    def seal(self, boot: int, counter: int, header: bytes, body: bytes) -> bytes:
        ticket = self._ticket
        return ticket + self._own.seal(boot, counter, header + ticket, body)

    def open_untrusted(self, boot: int, counter: int, header: bytes, sealed: bytes) -> bytes:
        raise BadDatagram("another credential")  # Another client's discovery broadcast.

    def find_untrusted(self, fingerprint: bytes, sender: NodeId, sealed: bytes) -> Opener | None:
        if fingerprint == self._own.fingerprint:
            return Opener(self._own, self, 0, sender, None)
        if fingerprint == self.key_print:
            raise BadDatagram("between servers")
        return None


# --- key rotation -----------------------------------------------------------------------------


KEYS_MAX = 4
"""Maximum number of cluster keys per server.

A key rotation needs two. The rest leave room for keys left over from unfinished rotations.
"""


class Keyring:
    """A server's cluster keys. The first is used for encryption, and all of them for decryption."""

    def __init__(
        self, keys: Sequence[bytes], keep: Callable[[Sequence[bytes]], None] = lambda _: None
    ) -> None:
        """Create a keyring.

        When the keys change, `keep` is called to save them before they take effect. `keep` may
        raise StorageError.
        """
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
        """Return an ephemeral public key under which a client can send a new cluster key.

        An eavesdropper who knows the current cluster key still cannot learn the new one.
        """
        self._offered = self._offered or X25519PrivateKey.generate()
        return self._offered.public_key().public_bytes_raw()

    def add_untrusted(self, box: bytes, dropped: Container[bytes] = ()) -> str:
        """Decrypt a new cluster key from `box`, and start accepting datagrams that use it.

        Return an error message, or "" on success.
        """
        key = None if self._offered is None else _open_box(self._offered, box)
        if key is None:
            return "the new key could not be decrypted: run the command again"
        key_print = KeySeal(key).key_print
        if key_print in dropped:
            return f"the key {key_print.hex()} has been dropped permanently: generate a new one"
        if self.find(key_print) is not None:
            return ""
        if len(self.seals) >= KEYS_MAX:
            return f"the server has {len(self.seals)} keys already: drop one first"
        self._change([*self.seals, ClusterSeal(key)])
        return ""

    def use(self, key_print: bytes) -> str:
        """Encrypt with this key from now on. Return an error message, or "" on success."""
        seal = self.find(key_print)
        if seal is None:
            return f"the server does not have the key {key_print.hex()}: add it first"
        self._change([seal, *[each for each in self.seals if each is not seal]])
        return ""

    def drop(self, key_print: bytes) -> str:
        """Stop accepting this key. Return an error message, or "" on success."""
        if self.seals[0].key_print == key_print:
            return (
                f"the server still encrypts with the key {key_print.hex()}: switch to another "
                "key first"
            )
        self._change([seal for seal in self.seals if seal.key_print != key_print])
        return ""

    def _change(self, seals: list[ClusterSeal]) -> None:
        if seals != self.seals:
            self._keep([seal.key for seal in seals])
            self.seals = seals


def make_box(public: bytes, key: bytes) -> bytes:
    """Encrypt a cluster key for the owner of the public key `public`.

    Raises ValueError if the public key is invalid.
    """
    own = X25519PrivateKey.generate()
    shared = own.exchange(X25519PublicKey.from_public_bytes(public))
    own_public = own.public_key().public_bytes_raw()
    return own_public + _box_cipher(shared, own_public + public).encrypt(_BOX_NONCE, key, None)


def _open_box(private: X25519PrivateKey, box: bytes) -> bytes | None:
    theirs, sealed = box[:KEY_BYTES], box[KEY_BYTES:]
    public = private.public_key().public_bytes_raw()
    try:
        shared = private.exchange(X25519PublicKey.from_public_bytes(theirs))
        key = _box_cipher(shared, theirs + public).decrypt(_BOX_NONCE, sealed, None)
    except InvalidTag, ValueError:
        return None
    return key if len(key) == KEY_BYTES else None


_BOX_NONCE = bytes(_NONCE_BYTES)
"""Fixed nonce for encrypting a new cluster key. Each encryption key is used only once."""


def _box_cipher(shared: bytes, both: bytes) -> AESGCM:
    return AESGCM(derive(shared, b"distinv box", both, KEY_BYTES))


# --- choosing a seal --------------------------------------------------------------------------


def seal_for(secret: bytes | Credential | None, *, server: bool = False) -> Seal:
    """Return the seal for a client or server that has this key or credential, or neither."""
    if secret is None:
        return PlainSeal()
    if isinstance(secret, Credential):
        return CredentialSeal(secret)
    return ClusterSeal(secret) if server else ClientSeal(secret)
