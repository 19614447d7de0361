"""A real SMTP server on loopback."""

import warnings
from contextlib import contextmanager
from email import message_from_bytes, policy
from unittest.mock import patch

from distinv.testing.ports import free_port

with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # For `ByteString`.
    from aiosmtpd.controller import Controller


class Mailbox:
    def __init__(self):
        self.port = free_port()
        self.url = f"mailto://127.0.0.1:{self.port}?from=shop@example.com&to=owner@example.com"
        self.messages = []
        self.refused = set()

    async def handle_RCPT(self, server, session, envelope, address, options):
        if address in self.refused:
            return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        self.messages.append(message_from_bytes(envelope.content, policy=policy.default))
        return "250 OK"

    def take(self):
        """Return the lines of each new message, without its time."""
        bodies = [message.get_body().get_content() for message in self.messages]
        self.messages.clear()
        return [body.splitlines()[1:] for body in bodies]


@contextmanager
def mail_server():
    mailbox = Mailbox()
    controller = Controller(
        mailbox, "127.0.0.1", mailbox.port, server_hostname="localhost", ready_timeout=60
    )
    controller.start()
    try:
        # smtplib would look up this machine's name, which tests must not do.
        with patch("socket.getfqdn", return_value="shop.example.com"):
            yield mailbox
    finally:
        controller.stop()
