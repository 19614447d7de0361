"""The requests that an operator can make of a simulated server."""

from __future__ import annotations

from typing import TYPE_CHECKING

from distinv.entry import (
    NodeId,
)
from distinv.wire.keyring import make_box
from distinv.wire.messages import AdminRequest
from distinv.wire.seal import KeySeal

if TYPE_CHECKING:  # The server imports this module.
    from distinv.testing.simulator.cluster.servers import SimServer


class Operator:
    """Makes administrative requests of one server. A server that is down ignores them."""

    def __init__(self, server: SimServer) -> None:
        self._server = server

    def change_vote(self, node: NodeId, *, votes: bool) -> None:
        """Request that `node` be added to or removed from the voters."""
        server = self._server
        if server.engine is not None:
            if votes:
                server.world.abstentions.exempt(node)
            server.engine.change_vote(node, server.now, votes=votes)
            server.wake_now()

    def remove_copy(self, node: NodeId) -> bool:
        """Ask this leader to stop watching a copy, and return whether it confirms that."""
        server = self._server
        assert server.engine is not None
        server.world.copies.release(node)
        return server.engine.copies.remove(node, stops=False)

    def revoke(self, name: str) -> None:
        """Revoke the client with this name, if the server is the leader."""
        server = self._server
        if server.engine is not None:
            server.engine.on_own_request(AdminRequest(0, "revoke", 0, name=name), server.now)
            server.wake_now()

    def change_key(self, step: str, key: bytes) -> None:
        """Perform the step "add", "use" or "drop" of a key rotation, as `distinv key` would."""
        server = self._server
        if server.engine is None or server.keyring is None:
            return
        if step == "add":  # Only this step sends the key itself, so it is encrypted.
            argument = make_box(server.keyring.offer(), key)
        else:
            argument = KeySeal(key).key_print
        refusal = server.engine.control.keys.change(step, argument)
        server.world.note(
            server.name, f"receives a request to {step} a key (result: {refusal or 'done'})"
        )
        server.wake_now()

    def record_key_drop(self, key: bytes) -> None:
        """Append the removal of a key to the log, if the server is the leader."""
        server = self._server
        if server.engine is not None:
            request = AdminRequest(0, "drop_key", 0, name=KeySeal(key).key_print.hex())
            server.engine.on_own_request(request, server.now)

    def transfer_leadership(self, target: NodeId | None = None) -> None:
        """If the server leads, transfer leadership to `target` or to the best successor."""
        server = self._server
        if server.engine is not None:
            server.engine.transfer(target, server.now)
            server.wake_now()

    def leave(self) -> None:
        """Make the server leave the cluster. Its `left` becomes true once it may stop."""
        server = self._server
        if server.engine is not None:
            server.world.abstentions.exempt(server.node_id)  # A restart lets it rejoin.
            server.world.copies.release(server.node_id)
            server.engine.leaving.begin(server.now)
            server.wake_now()
