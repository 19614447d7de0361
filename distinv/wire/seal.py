"""Authenticated encryption of datagrams.

With a cluster key, the body is encrypted and the header is authenticated as associated data
(AES-256-GCM, NIST SP 800-38D). Each process encrypts under its own subkey, derived from the cluster
key and its random boot id, and uses its datagram counter as the nonce. The counter starts at a
random number, so even two processes that choose the same boot id use different nonces, and no state
is needed on disk. Without a key, a checksum detects only accidental corruption.
"""

from hashlib import blake2b
from typing import NamedTuple, Protocol
from zlib import crc32

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from distinv.credentials import Claims
from distinv.entry import NodeId
from distinv.errors import BadDatagram, ConfigError

KEY_BYTES = 32
FINGERPRINT_BYTES = 4
_SUBKEYS_KEPT = 16_384
"""Maximum number of cached subkeys. This is enough for one per peer (`Limits.peers_max`)."""
_CHECKSUM_BYTES = 4
_NONCE_BYTES = 12


class Seal(Protocol):
    """Protects datagrams. `boot` and `counter` are the values in the sender's header."""

    @property
    def fingerprint(self) -> bytes:
        """A four-byte key id, sent in cleartext in every header so a mismatch can be reported."""
        ...

    @property
    def key_print(self) -> bytes:
        """Fingerprint of the cluster key that this seal is based on. Usually the same as
        `fingerprint`.
        """
        ...

    @property
    def overhead_bytes(self) -> int:
        """Number of bytes that sealing adds to a body."""
        ...

    def seal(self, boot: int, counter: int, header: bytes, body: bytes) -> bytes:
        """Return the sealed body. A (boot, counter) pair must never be reused for another body."""
        ...

    def open_untrusted(self, boot: int, counter: int, header: bytes, sealed: bytes) -> bytes:
        """Authenticate the header and body, and return the plaintext. Raises BadDatagram."""
        ...

    def find_untrusted(self, fingerprint: bytes, sender: NodeId, sealed: bytes) -> Opener | None:
        """Return an `Opener` for a datagram whose key fingerprint differs from this seal's.

        `sealed` is everything after the header. Return None if the fingerprint is unknown, which
        the caller reports as a key mismatch. Raise BadDatagram to drop the datagram without such a
        report.
        """
        ...


class Opener(NamedTuple):
    """The information needed to decrypt a datagram and reply to its sender."""

    seal: Seal
    reply_seal: Seal
    """The seal to use for replies."""
    body_offset: int
    """Offset of the sealed body from the end of the header."""
    sender: NodeId
    """The sender's peer id. For a client with a credential, it differs from the id in the
    header.
    """
    claims: Claims | None
    """The sender's permissions, or None if it is unrestricted."""


class PlainSeal:
    """A keyless seal: a CRC-32 of header and body that detects corruption but not forgery."""

    fingerprint = key_print = bytes(FINGERPRINT_BYTES)
    overhead_bytes = _CHECKSUM_BYTES

    def seal(self, boot: int, counter: int, header: bytes, body: bytes) -> bytes:
        return body + crc32(body, crc32(header)).to_bytes(_CHECKSUM_BYTES, "big")

    def open_untrusted(self, boot: int, counter: int, header: bytes, sealed: bytes) -> bytes:
        body, checksum = sealed[:-_CHECKSUM_BYTES], sealed[-_CHECKSUM_BYTES:]
        if checksum != crc32(body, crc32(header)).to_bytes(_CHECKSUM_BYTES, "big"):
            raise BadDatagram("checksum")
        return body

    def find_untrusted(self, fingerprint: bytes, sender: NodeId, sealed: bytes) -> Opener | None:
        return None


class KeySeal:
    """AES-GCM under a shared secret. Raises ConfigError unless the key is 32 bytes long."""

    overhead_bytes = 16

    def __init__(self, key: bytes) -> None:
        if len(key) != KEY_BYTES:
            raise ConfigError(f"a cluster key must be {KEY_BYTES} bytes long, not {len(key)}")
        self._key = key
        self._subkeys: dict[int, AESGCM] = {}
        """Cache of subkeys by boot id, oldest first."""
        digest = derive(key, b"distinv print", b"", FINGERPRINT_BYTES)
        # The all-zero fingerprint is reserved for "no key".
        self.fingerprint = self.key_print = digest if any(digest) else b"\0\0\0\1"

    def seal(self, boot: int, counter: int, header: bytes, body: bytes) -> bytes:
        cipher = self._subkeys.get(boot) or self._keep(boot, self._subkey(boot))
        return cipher.encrypt(counter.to_bytes(_NONCE_BYTES, "big"), body, header)

    def open_untrusted(self, boot: int, counter: int, header: bytes, sealed: bytes) -> bytes:
        kept = self._subkeys.get(boot)
        cipher = kept or self._subkey(boot)
        try:
            body = cipher.decrypt(counter.to_bytes(_NONCE_BYTES, "big"), sealed, header)
        except InvalidTag, ValueError:
            raise BadDatagram("seal") from None
        if kept is None:
            # Cache only after authentication, so that forged boot ids cannot evict real ones.
            self._keep(boot, cipher)
        return body

    def find_untrusted(self, fingerprint: bytes, sender: NodeId, sealed: bytes) -> Opener | None:
        return None

    def _keep(self, boot: int, cipher: AESGCM) -> AESGCM:
        if len(self._subkeys) >= _SUBKEYS_KEPT:
            del self._subkeys[next(iter(self._subkeys))]
        self._subkeys[boot] = cipher
        return cipher

    def _subkey(self, boot: int) -> AESGCM:
        return AESGCM(derive(self._key, b"distinv boot", boot.to_bytes(8, "big"), KEY_BYTES))


def derive(key: bytes, purpose: bytes, data: bytes, size: int) -> bytes:
    """Derive `size` bytes from a key with keyed BLAKE2b (RFC 7693).

    `purpose` (at most 16 bytes) is the personalization string, which keeps the outputs for
    different purposes independent.
    """
    return blake2b(data, key=key, person=purpose, digest_size=size).digest()


class ReplayWindow:
    """A bitmap of which of a sender's last `width` counters have been seen.

    This is the anti-replay window of IPsec (RFC 4303, section 3.4.3). Counters at or below `floor`
    count as seen.
    """

    __slots__ = ("_floor", "_mask", "_seen", "_width", "highest")

    def __init__(self, width: int, floor: int = 0) -> None:
        self._width = width
        self._mask = (1 << width) - 1
        self._floor = floor
        self._seen = 0
        """Bit i is set if the counter `highest - i` has been seen."""
        self.highest = floor

    def accept(self, counter: int) -> bool:
        """Mark `counter` as seen, and return whether it was new."""
        ahead = counter - self.highest
        if ahead > 0:
            # The counter may jump by any 64-bit amount, so never shift by more than the window.
            self._seen = (((self._seen << ahead) | 1) & self._mask) if ahead < self._width else 1
            self.highest = counter
            return True
        behind = -ahead
        if counter <= self._floor or behind >= self._width:
            return False  # The counter is too old to tell, so it counts as a replay.
        bit = 1 << behind
        if self._seen & bit:
            return False
        self._seen |= bit
        return True


__all__ = ["KeySeal", "Opener", "PlainSeal", "ReplayWindow", "Seal", "derive"]
