"""The check that keeps the machine's other accounts from a server without a cluster key.

Invariant: no datagram reaches a link or a message handler, unless its sender is known to run under
the server's account or as root.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

from attrs import frozen

from distinv._util.socket_account import Account
from distinv.errors import BadDatagram
from distinv.transport.api import Address
from distinv.wire.codec import decode_untrusted
from distinv.wire.frame import Chunk, Header, Hello, Unordered
from distinv.wire.messages import Beacon, Discover
from distinv.wire.notices import Notices


@frozen
class AccountGate:
    cluster_name: str
    account_of: Callable[[Address, int, bool], Account]
    """Takes the sender's address, its boot id, and whether the datagram is a handshake."""

    def check(
        self, header: Header, chunks: Sequence[Chunk], address: Address, notices: Notices, now: int
    ) -> None:
        """Raise BadDatagram unless the sender may be served. Tell a refused sender why."""
        is_handshake = bool(chunks) and type(chunks[0]) is Hello
        account = self.account_of(address, header.sender_boot, is_handshake)
        if account is Account.OWN:
            return
        if account is Account.UNKNOWN:
            raise BadDatagram("sender has gone")
        # The broadcasts of another account's own cluster arrive here too, and deserve no warning.
        if is_handshake or any(map(self._names_cluster, chunks)):
            notices.on_other_account(header, address, now)
        raise BadDatagram("other account")

    def _names_cluster(self, chunk: Chunk) -> bool:
        if isinstance(chunk, Unordered):
            with suppress(BadDatagram):
                message = decode_untrusted(chunk.body)
                if isinstance(message, Beacon | Discover):
                    return message.cluster_name == self.cluster_name
        return False
