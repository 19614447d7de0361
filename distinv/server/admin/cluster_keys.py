"""The server's part in rotating the cluster key without downtime.

The client checks whether a step would lock out a client or server (`client/admin/key_change.py`).
The server rejects a step only if the step would make the server itself unable to run.

The log records each dropped key. Once a server has applied that record, it accepts nothing that is
encrypted with the key. A server applies the whole log before it serves clients, so this also holds
for a server that was down during the rotation.
"""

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
from distinv.wire.versions import PROTOCOL_VERSIONS


def make_endpoint(
    node: NodeId,
    boot: int,
    keyring: Keyring | None,
    config: Config,
    random: Random,
    payload: int,
    speaks: tuple[int, int] = PROTOCOL_VERSIONS,
    counter: int = 0,
) -> Endpoint:
    """Return an endpoint for datagrams of up to `payload` bytes that accepts all our keys."""
    endpoint = Endpoint(
        self_id=node,
        boot=boot,
        counter=counter,
        seal=PlainSeal() if keyring is None else keyring.seals[0],
        random=random,
        timing=config.timing,
        limits=config.limits,
        payload_bytes=payload,
        speaks=speaks,
    )
    if keyring is not None:
        endpoint.change_seals(keyring.seals)
    return endpoint


class ClusterKeys:
    def __init__(self, context: Context, announce: Callable[[], None]) -> None:
        """`announce` sends a beacon immediately."""
        self.keyring = keyring = context.keyring
        self._endpoint = context.endpoint
        self._node = context.node.self_id
        self._settings = context.settings
        self._announce = announce
        self._log = context.log
        self.dropped: tuple[bytes, ...] = ()
        """Fingerprints of the keys that have been dropped, according to the entries applied so
        far.
        """
        if keyring is not None:
            self._endpoint.change_seals(keyring.seals)

    def enforce(self, dropped: tuple[bytes, ...]) -> None:
        """Remove the `dropped` keys from the keyring. Raise `ConfigError` if no key would
        remain.
        """
        self.dropped = dropped
        held = [] if self.keyring is None else [seal.key_print for seal in self.keyring.seals]
        kept = [each for each in held if each not in dropped]
        if held and not kept:
            raise ConfigError(
                f"this server's only key ({held[0].hex()}) has been dropped; start the server "
                "with the current key (--key)"
            )
        for key in held:
            if key in dropped:
                # The keyring refuses to drop the key in use, so switch to one that stays.
                self.change("use", kept[0])
                self.change("drop", key)

    def on_request(self, message: KeyRequest, rejection: str = "") -> KeyAnswer:
        """Perform the requested step unless `rejection` is set. Raises StorageError."""
        keyring, public = self.keyring, b""
        if keyring is None:
            rejection = "the server has no cluster key"
        elif message.step == "offer":
            public = keyring.offer()
        elif not rejection:
            rejection = self.change(message.step, message.key)
        return KeyAnswer(message.number, self._node, self._settings.server_name, public, rejection)

    def change(self, step: str, key: bytes) -> str:
        """Perform one rotation step, and return an error message, or "" on success.

        Raises StorageError if the keyring cannot be saved.
        """
        keyring = self.keyring
        assert keyring is not None, "a server without a key cannot change keys"
        add = partial(keyring.add_untrusted, dropped=self.dropped)
        steps: dict[str, Callable[[bytes], str]] = {
            "add": add,
            "use": keyring.use,
            "drop": keyring.drop,
        }
        if step not in steps:
            return f"unknown key rotation step {step[:20]!r}"
        before = keyring.seals
        rejection = steps[step](key)
        if keyring.seals is not before:
            self._endpoint.change_seals(keyring.seals)
            self._announce()  # Let peers learn which key this server uses.
            names = ", ".join([seal.key_print.hex() for seal in keyring.seals])
            self._log(f"the cluster keys are now {names}; encrypting with the first", "info")
        return rejection
