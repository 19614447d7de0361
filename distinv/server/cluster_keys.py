"""The steps by which the cluster key is changed while everything runs, on one server.

Who asks has looked whether a step cuts somebody off (`distinv.client.key_change`); here it is only
refused if this server could not go on.
"""

from __future__ import annotations

from collections.abc import Callable

from distinv.server.context import Context
from distinv.wire.keyring import Keyring
from distinv.wire.messages import KeyAnswer, KeyRequest


class ClusterKeys:
    def __init__(
        self, context: Context, keyring: Keyring | None, announce: Callable[[], None]
    ) -> None:
        """Without a `keyring` this server has no key, or none that can be changed. `announce` sends
        a beacon at once."""
        self.keyring = keyring
        self._endpoint = context.endpoint
        self._node = context.node.self_id
        self._settings = context.settings
        self._announce = announce
        self._tell = context.tell
        if keyring is not None:
            self._endpoint.change_seals(keyring.seals)

    def on_request(self, message: KeyRequest) -> KeyAnswer:
        """Raises StorageError."""
        keyring, public, refusal = self.keyring, b"", ""
        if keyring is None:
            refusal = "it has no cluster key"
        elif message.step == "offer":
            public = keyring.offer()
        else:
            refusal = self.change(message.step, message.key)
        return KeyAnswer(message.number, self._node, self._settings.server_name, public, refusal)

    def change(self, step: str, key: bytes) -> str:
        """Carry out one step. Returns why not, in words, or nothing. Raises StorageError."""
        keyring = self.keyring
        assert keyring is not None, "without a key there is none to change"
        steps = {"add": keyring.add_untrusted, "use": keyring.use, "drop": keyring.drop}
        if step not in steps:
            return f"there is no step {step[:20]!r}"
        before = keyring.seals
        refusal = steps[step](key)
        if keyring.seals is not before:
            self._endpoint.change_seals(keyring.seals)
            self._announce()  # so others learn under which key it speaks
            names = ", ".join([seal.key_print.hex() for seal in keyring.seals])
            self._tell(f"the cluster keys are {names}: it seals with the first", "info")
        return refusal
