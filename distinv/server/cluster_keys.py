"""The steps by which the cluster key is changed while everything runs, on one server.

Who asks has looked whether a step cuts somebody off (`distinv.client.key_change`); here it is only
refused if this server could not go on.

A drop is also recorded in the log. Invariant: a server that has applied it accepts nothing under
that key. A server applies everything before it serves, so one that was stopped during the change
takes no command under the old key.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random

from distinv.config import Config
from distinv.entry import NodeId
from distinv.errors import ConfigError
from distinv.server.context import Context
from distinv.wire.endpoint import Endpoint
from distinv.wire.keyring import Keyring
from distinv.wire.messages import KeyAnswer, KeyRequest
from distinv.wire.seal import PlainSeal


def make_endpoint(
    node: NodeId, boot: int, keyring: Keyring | None, config: Config, random: Random, payload: int
) -> Endpoint:
    """Return a server's endpoint for datagrams of `payload` bytes, which accepts all its keys."""
    endpoint = Endpoint(
        self_id=node,
        boot=boot,
        seal=PlainSeal() if keyring is None else keyring.seals[0],
        random=random,
        timing=config.timing,
        limits=config.limits,
        payload_bytes=payload,
    )
    if keyring is not None:
        endpoint.change_seals(keyring.seals)
    return endpoint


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
        self.dropped: tuple[bytes, ...] = ()
        """The fingerprints that the log has dropped, as far as this server has applied it."""
        if keyring is not None:
            self._endpoint.change_seals(keyring.seals)

    def enforce(self, dropped: tuple[bytes, ...]) -> None:
        """Give up the keys that the log has dropped. Raises ConfigError if no other is left."""
        self.dropped = dropped
        held = [] if self.keyring is None else [seal.key_print for seal in self.keyring.seals]
        kept = [each for each in held if each not in dropped]
        if held and not kept:
            raise ConfigError(
                f"the cluster key {held[0].hex()} has been dropped, and this server has no other: "
                "start it with the current key (--key)"
            )
        for key in held:
            if key in dropped:
                self.change("use", kept[0])
                self.change("drop", key)

    def on_request(self, message: KeyRequest, refusal: str = "") -> KeyAnswer:
        """With a `refusal`, no key is changed. Raises StorageError."""
        keyring, public = self.keyring, b""
        if keyring is None:
            refusal = "it has no cluster key"
        elif message.step == "offer":
            public = keyring.offer()
        elif not refusal:
            refusal = self.change(message.step, message.key)
        return KeyAnswer(message.number, self._node, self._settings.server_name, public, refusal)

    def change(self, step: str, key: bytes) -> str:
        """Carry out one step. Returns why not, in words, or nothing. Raises StorageError."""
        keyring = self.keyring
        assert keyring is not None, "without a key there is none to change"
        add = partial(keyring.add_untrusted, dropped=self.dropped)
        steps: dict[str, Callable[[bytes], str]] = {
            "add": add,
            "use": keyring.use,
            "drop": keyring.drop,
        }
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
