"""Send messages through Apprise. Loading it and sending both block, so a server uses a thread."""

import logging
import re
from copy import copy
from hashlib import sha256
from pathlib import Path
from typing import Any

import msgspec

from distinv.errors import ConfigError

# Chats find mentions, links, styles and emoji codes even in plain text.
_CHAT_MARKUP = re.compile(r"[@<!\]*_~`|]|:(?=[\w+-]+:)")


class Notification(msgspec.Struct):
    title: str
    body: str
    sent_to: list[str] = []


def deliver(file: Path, outbox: list[Notification]) -> dict[str, bool]:
    """Send each recipient the messages that it lacks, in order. Return who now has them all."""
    results = {}
    for number, sender in enumerate(_read_senders(file), 1):
        [service] = sender
        digest = sha256(service.url().encode()).hexdigest()
        is_chat = not service.url().startswith(("mailto", "json", "xml", "form"))
        missing = [message for message in outbox if digest not in message.sent_to]
        for message in missing:
            body = _CHAT_MARKUP.sub("\\g<0>\u200b", message.body) if is_chat else message.body
            if not sender.notify(body, message.title, body_format="text"):
                break
            message.sent_to.append(digest)
        name = f"recipient {number} ({service.service_name})"
        results[name] = all(digest in message.sent_to for message in missing)
    return results


def check_lines(file: Path) -> None:
    """Raise ConfigError for a line that Apprise would skip in silence. YAML is not checked."""
    import apprise

    _silence_libraries()
    lines = [line.strip() for line in file.read_text("utf-8-sig", "replace").splitlines()]
    for number, line in enumerate([] if "urls:" in lines else lines, 1):
        config = apprise.AppriseConfig()
        is_url = ":/" in line and not line.startswith(("#", ";"))
        if is_url and not (config.add_config(line, format="text") and apprise.Apprise(config)):
            raise ConfigError(f"line {number} of {file} is not a valid URL for Apprise")


def _silence_libraries() -> None:
    for library in "apprise", "urllib3":  # Their warnings can quote a URL with its secret.
        logging.getLogger(library).propagate = False


def _read_senders(file: Path) -> list[Any]:
    """Return one sender for each recipient, so that a retry repeats nothing to the others."""
    import apprise

    _silence_libraries()
    # With a timeout, Apprise would send from a pool of threads that delay the program's exit.
    asset = apprise.AppriseAsset(service_timeout=0, interpret_emojis=False)
    config = apprise.AppriseConfig(asset=asset)
    config.add_config(file.read_text("utf-8-sig", "replace"))
    services: list[Any] = []
    for service in apprise.Apprise(config).find():
        if service.overflow_mode == apprise.OverflowMode.UPSTREAM:  # A chat rejects a long text.
            service.overflow_mode = apprise.OverflowMode.TRUNCATE
        targets = getattr(service, "targets", None)
        while isinstance(targets, list) and len(targets) > 1:
            services.append(copy(service))
            services[-1].targets = [targets.pop(0)]
        services.append(service)
    if not services:
        raise ConfigError(f"{file} is not valid for Apprise; see `distinv notify --test`")
    return [apprise.Apprise(service) for service in services]
