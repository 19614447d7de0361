"""An endpoint's reports of trouble: reset links, and mismatched keys, versions and clusters."""

from collections import OrderedDict

from distinv.entry import NodeId
from distinv.errors import BadDatagram
from distinv.transport.api import Address
from distinv.wire.events import (
    EndpointEvent,
    LinkReset,
    Notice,
)
from distinv.wire.frame import (
    HEADER_BYTES,
    OTHER_ACCOUNT,
    VERSION,
    WRONG_KEY,
    Header,
    encode_header,
    mismatch,
    version_untrusted,
)
from distinv.wire.link import LinkContext
from distinv.wire.path import (
    IP_AND_UDP_BYTES,
    IPV6_AND_UDP_BYTES,
    SMALL_PAYLOAD_BYTES,
)
from distinv.wire.preference import Strangers
from distinv.wire.seal import PlainSeal, Seal

_CLEAR = PlainSeal()
_NO_SUCH_KEY = b"\xff" * len(_CLEAR.fingerprint)
"""The fingerprint in the refusal of an account. A peer that does not know the flag `OTHER_ACCOUNT`
reports a key mismatch, and so also asks for a key."""
_ADD_A_KEY = (
    "to let other accounts in, add a key: run `distinv keygen shop.key`, and pass `--key shop.key` "
    "to the servers and their clients"
)


class Notices:
    def __init__(
        self, self_id: NodeId, boot: int, context: LinkContext, events: list[EndpointEvent]
    ) -> None:
        self._id = self_id
        self._boot = boot
        self._context = context
        self.events = events
        self.replies: list[tuple[Address, bytes]] = []
        """Complete unencrypted datagrams to send at the next flush."""
        self._next_notice_at: OrderedDict[tuple[str, Address, bool], int] = OrderedDict()
        """Earliest time at which each warning may be repeated."""
        self._strangers = Strangers(context.timing, context.limits.notices_max)

    def warn(
        self, kind: str, address: Address, detail: str, now: int, *, rejected: bool = False
    ) -> bool:
        """Emit a warning unless it was emitted recently. Return whether it was emitted."""
        key = (kind, address, rejected)
        if self._next_notice_at.get(key, now) > now:
            return False
        self._next_notice_at[key] = now + self._context.timing.notice_us
        self._next_notice_at.move_to_end(key)
        if len(self._next_notice_at) > self._context.limits.notices_max:
            self._next_notice_at.popitem(last=False)
        self.events.append(Notice(kind, address, detail, rejected))
        return True

    def on_reset(self, peer: NodeId, reason: str) -> None:
        self._context.stats.resets += 1
        self.events.append(LinkReset(peer, reason))

    def on_foreign(self, header: Header, address: Address, now: int) -> None:
        if not self._strangers.is_alias(header.sender_boot, address, now):
            detail = f"the peer belongs to cluster {header.cluster_id:016x}"
            self.warn("foreign_cluster", address, detail, now)

    def on_small_mtu(self, payload_bytes: int, address: Address, now: int) -> None:
        headers = IPV6_AND_UDP_BYTES if ":" in address[0] else IP_AND_UDP_BYTES
        detail = (
            f"datagrams of {payload_bytes} bytes do not reach this peer, but small "
            "ones do: the path MTU is probably below "
            f"{payload_bytes + headers}. Using slower "
            f"{SMALL_PAYLOAD_BYTES}-byte datagrams until large ones get through. Check the "
            "MTU of any tunnels on the path"
        )
        self.warn("small_mtu", address, detail, now)

    def reject_version_untrusted(self, data: bytes, address: Address, now: int) -> None:
        version = version_untrusted(data)
        detail = mismatch((version, version), (VERSION, VERSION))
        self.warn("version_mismatch", address, detail, now)
        raise BadDatagram("version")

    # --- key mismatches ---------------------------------------------------------------------

    def on_wrong_key(self, header: Header, seal: Seal, address: Address, now: int) -> None:
        """Report a key mismatch locally, and send our key's fingerprint to the peer.

        The fingerprint lets the peer report the mismatch too.
        """
        if self._strangers.is_alias(header.sender_boot, address, now):
            return
        theirs = _key_name(header.fingerprint).replace("the key", "the key or credential")
        detail = f"the peer has {theirs}, but this process has {_key_name(seal.key_print)}"
        if self.warn("wrong_key", address, detail, now):
            self._refuse(header, address, WRONG_KEY, seal.fingerprint)

    def on_other_account(self, header: Header, address: Address, now: int) -> None:
        """Report locally and to the peer that its account is refused. See `gate`."""
        detail = f"refused a process of another account; {_ADD_A_KEY}"
        if self.warn("other_account", address, detail, now):
            self._refuse(header, address, WRONG_KEY | OTHER_ACCOUNT, _NO_SUCH_KEY)

    def _refuse(self, header: Header, address: Address, flags: int, fingerprint: bytes) -> None:
        answer = encode_header(
            Header(
                flags=flags,
                fingerprint=fingerprint,
                cluster_id=0,
                sender=self._id,
                sender_boot=self._boot,
                receiver_boot=header.sender_boot,
                counter=header.counter,
            )
        )
        self.replies.append((address, answer + _CLEAR.seal(0, 0, answer, b"")))

    def take_wrong_key_untrusted(
        self, data: bytes, header: Header, seal: Seal, address: Address, now: int
    ) -> None:
        """Handle a WRONG_KEY datagram, without replying.

        Ignore it unless it echoes our boot id, which shows that it responds to a datagram from us.
        """
        _CLEAR.open_untrusted(0, 0, data[:HEADER_BYTES], data[HEADER_BYTES:])
        asked = header.receiver_boot == self._boot
        if not asked or header.fingerprint == seal.fingerprint:
            raise BadDatagram("wrong key unasked")
        if header.flags & OTHER_ACCOUNT:
            detail = f"without a key, it serves only its own account and root; {_ADD_A_KEY}"
            self.warn("other_account", address, detail, now, rejected=True)
            return
        own = _key_name(seal.key_print)
        detail = f"the peer has {_key_name(header.fingerprint)}, but this process has {own}"
        self.warn("wrong_key", address, detail, now, rejected=True)


def _key_name(fingerprint: bytes) -> str:
    return f"the key {fingerprint.hex()}" if any(fingerprint) else "no key"
