"""Sending through Apprise, `distinv notify` and `distinv serve --notify`, on loopback."""

import json
import logging
import socket
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest
from support.cli.shop_command import serve
from support.mail_server import mail_server

from distinv.cli.main import main
from distinv.notifications.delivery import Notification, deliver
from distinv.testing.ports import free_port

pytestmark = pytest.mark.slow

NAME = "<b>@everyone</b> <!here> [a](b) :smile: *c*"


@pytest.fixture
def mail():
    with mail_server() as mailbox:
        yield mailbox


@pytest.fixture
def file(tmp_path):
    return tmp_path / "notify.txt"


@contextmanager
def webhook():
    received = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}", received
        finally:
            server.shutdown()


def test_deliver_retries_only_for_the_recipient_that_failed(file, mail):
    file.write_text(f"{mail.url},clerk@example.com")
    mail.refused.add("clerk@example.com")
    outbox = [Notification("first", "text"), Notification("second", "text")]
    for _ in range(2):
        assert sorted(deliver(file, outbox).values()) == [False, True]
    mail.refused.clear()
    assert all(deliver(file, outbox).values())
    assert [(message["To"], message["Subject"]) for message in mail.messages] == [
        ("owner@example.com", "first"),
        ("owner@example.com", "second"),
        ("clerk@example.com", "first"),
        ("clerk@example.com", "second"),
    ]


def test_deliver_keeps_a_name_as_text_in_mail(file, mail):
    file.write_text(f"{mail.url}&emojis=yes\n{mail.url}&format=html")
    deliver(file, [Notification("stock", NAME)])
    plain, html = [message.get_body() for message in mail.messages]
    assert plain.get_content_type() == "text/plain"
    assert plain.get_content().strip() == NAME
    assert "&lt;b&gt;" in html.get_content()
    assert "<b>" not in html.get_content()


def test_deliver_keeps_a_name_as_text_in_a_chat_and_truncates_the_message(file):
    with webhook() as (address, received):
        file.write_text(f"json://{address}\nmmost://{address}/token")
        deliver(file, [Notification("stock", NAME + "." * 10_000)])
    hook, chat = received
    assert hook["message"] == NAME + "." * 10_000
    assert len(chat["text"]) < 5_000
    for markup in "<b>", "@everyone", "<!here>", "](", ":smile:", "*c*":
        assert markup not in chat["text"]


def test_notify_command_names_each_recipient_and_no_secret(file, mail, capsys, monkeypatch):
    monkeypatch.setattr(logging.root, "handlers", [logging.StreamHandler()])
    file.write_text(f"{mail.url}\njson://127.0.0.1:{free_port()}/s3cret")
    assert main(["notify", str(file), "--test"]) == 3
    output = capsys.readouterr()
    assert output.out.startswith("recipient 1 (E-Mail): sent\nrecipient 2 (JSON): failed\n")
    assert "apprise -vv" in output.out
    assert "s3cret" not in output.out + output.err
    assert len(mail.messages) == 1


@pytest.mark.parametrize("content", [None, "", "password"])
def test_notify_command_refuses_a_missing_or_useless_file(file, content):
    if content is not None:
        file.write_text(content)
    assert main(["notify", str(file), "--test"]) == 2


def test_silent_mail_server_stops_neither_a_sale_nor_the_shutdown(file, tmp_path):
    data = tmp_path / "data"
    data.mkdir()
    (data / "notifications.json").write_text('[[{"title": "unsent", "body": "text"}], {}]')
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(60)
        port = silent.getsockname()[1]
        file.write_text(f"mailto://127.0.0.1:{port}?from=a@example.com&to=b@example.com&cto=900")
        options = "--notify", str(file), "--expect=1", "--json", "--no-backups"
        with serve(data, free_port(), *options) as server, silent.accept()[0]:
            host, server_port = json.loads(server.stdout.readline())["address"]
            shop = "--cluster=shop", f"--servers={host}:{server_port}", "--timeout=60"
            assert main(["items", "put", "MUG", *shop]) == 0
            server.terminate()
            assert server.wait(60) == 0


@pytest.mark.parametrize("line", ["mialto://user:secret@127.0.0.1", "mailto:/secret@127.0.0.1"])
def test_notify_command_names_a_mistyped_line(file, mail, capsys, line):
    file.write_text(f"# The owner\n{mail.url}\n{line}\n")
    assert main(["notify", str(file), "--test"]) == 2
    error = capsys.readouterr().err
    assert "line 3 of" in error
    assert "secret" not in error
