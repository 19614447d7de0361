"""`distinv serve --web`: the page's address, rights and lifetime."""

import json
import os
import signal
import socket
import sys
from argparse import Namespace
from contextlib import closing, suppress
from http.client import HTTPConnection
from ipaddress import IPv4Interface
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.cli.shop_command import page_url, serve

from distinv import new_key
from distinv.cli.main import main, make_parser
from distinv.cli.serving import https, page, web
from distinv.credentials import make_claims, write_credential
from distinv.errors import ConfigError
from distinv.testing.ports import free_port
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.slow

DEADLINE_S = 60


def shop(tmp_path, *options):
    # Static discovery keeps a server with a key from broadcasting.
    alone = "--expect", "1", "--servers", f"127.0.0.1:{free_port()}"
    return serve(tmp_path / "shop", free_port(), "--web", "0", *alone, *options)


def status_of(url, path="/items", key=None):
    headers = {}
    if key is not None:
        credential = write_credential(make_credential(key, make_claims("clerk", "office")))
        headers["Authorization"] = f"Bearer {credential.split()[-1]}"
    with closing(HTTPConnection(url.removeprefix("http://"), timeout=DEADLINE_S)) as connection:
        connection.request("GET", path, headers=headers)
        return connection.getresponse().status


def page_pid(process):
    for status in Path("/proc").glob("[0-9]*/status"):
        with suppress(OSError):
            if f"PPid:\t{process.pid}\n" in status.read_text("utf-8"):
                return int(status.parent.name)
    return None


@pytest.mark.parametrize(
    ("name", "backend", "status"),
    [("SIGTERM", "asyncio", 0), ("SIGINT", "trio", 0), ("SIGKILL", "asyncio", -9)],
)
def test_page_ends_with_its_server(tmp_path, name, backend, status):
    with shop(tmp_path, "--backend", backend) as process:
        url = page_url(process)
        assert status_of(url) == 200
        os.killpg(process.pid, signal.Signals[name])
        # The page shares the server's standard error, which ends only when both have exited.
        _, log = process.communicate(timeout=DEADLINE_S)
    assert process.returncode == status
    assert "Traceback" not in log
    assert "ERROR" not in log
    with pytest.raises(ConnectionRefusedError):
        status_of(url)


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_crashed_page_is_reported_and_restarted(tmp_path):
    with shop(tmp_path) as process:
        url = page_url(process)
        assert status_of(url) == 200
        os.kill(page_pid(process), signal.SIGKILL)
        assert any("the page has stopped" in line for line in process.stderr)
        assert status_of(url) == 200


@pytest.mark.parametrize("source", ["option", "variable", "pipe"])
def test_page_of_a_server_with_a_key_needs_a_credential(tmp_path, monkeypatch, source):
    key = new_key()
    path = tmp_path / "shop.key"
    path.write_bytes(key)
    if source == "variable":
        monkeypatch.setenv("DISTINV_KEY", str(path))
    options = {"option": [f"--key={path}"], "variable": [], "pipe": ["--key=/dev/stdin"]}
    with shop(tmp_path, *options[source]) as process:
        process.stdin.write(key.hex())
        process.stdin.close()
        url = page_url(process)
        assert status_of(url) == 401
        assert status_of(url, "/") != 200
        assert status_of(url, key=key) == 200


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_page_follows_a_key_rotation(tmp_path):
    old, new = tmp_path / "old.key", tmp_path / "new.key"
    for path in old, new:
        path.write_bytes(new_key())
    with shop(tmp_path, "--json", f"--key={old}") as process:
        host, port = json.loads(process.stdout.readline())["address"]
        url = page_url(process)
        assert status_of(url, key=old.read_bytes()) == 200
        first_page = page_pid(process)
        cluster = "--cluster=shop", f"--servers={host}:{port}"
        assert main(["key", "add", str(new), f"--key={old}", *cluster]) == 0
        assert main(["key", "use", str(new), f"--key={old}", *cluster]) == 0
        assert main(["key", "drop", str(old), "--yes", f"--key={new}", *cluster]) == 0
        assert any("restarting the page" in line for line in process.stderr)
        assert status_of(url, "/readyz") == 200
        assert page_pid(process) != first_page
        assert status_of(url) == 401


def test_taken_port_is_refused_before_a_shop_is_created(tmp_path):
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        shop(tmp_path, "--web", str(taken.getsockname()[1])) as process,
    ):
        _, log = process.communicate(timeout=DEADLINE_S)
    assert process.returncode == 2
    assert "choose another port" in log
    assert not (tmp_path / "shop").exists()


def test_taken_default_port_is_replaced_with_a_warning(monkeypatch, caplog):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        monkeypatch.setattr(web, "DEFAULT_BIND", str(taken.getsockname()[1]))
        with page.listen_for_page("", has_key=False) as listening:
            assert listening.getsockname()[0] == "127.0.0.1"
    assert "--web PORT" in caplog.text


@pytest.mark.parametrize("address", ["0.0.0.0:0", "[::]:0", "shop.example:0"])
@pytest.mark.parametrize("options", [(), ("--insecure",)])
def test_page_without_a_key_listens_only_on_loopback(
    distinv, tmp_path, monkeypatch, address, options
):
    monkeypatch.setattr(web, "listen", pytest.fail)
    # The server's log handler would outlive this test's captured output.
    monkeypatch.setattr("distinv.cli.serving.serve.set_up_log", lambda _: None)
    data = tmp_path / "shop"
    ran = distinv("serve", "--cluster=shop", f"--data={data}", "--web", address, *options)
    assert ran.status == 2
    assert "`distinv keygen shop.key`" in ran.err
    assert "--may office,operate --key shop.key --out owner.key`" in ran.err
    assert not data.exists()


def announce(monkeypatch, *, given, bound, interfaces=(), as_json=False):
    """Print the addresses of a plain socket that pretends to listen on the network."""
    addresses = [IPv4Interface(each) for each in ("127.0.0.1/8", *interfaces)]
    monkeypatch.setattr(https, "ipv4_interfaces", lambda: addresses)
    monkeypatch.setattr(page, "current_key", lambda _: b"key")
    listening = SimpleNamespace(getsockname=lambda: (bound, 8080))
    monkeypatch.setattr(web, "listen", lambda _: listening)
    assert page.listen_for_page(given, has_key=True) is listening
    options = Namespace(web=given, json=as_json, data="shop")
    page.PageSupervisor([listening], SimpleNamespace(name="shop"), options, None)._announce()


@pytest.mark.parametrize(
    ("given", "bound", "url", "network_hosts"),
    [
        ("0.0.0.0:8080", "0.0.0.0", "http://127.0.0.1:8080", ["192.168.1.20", "10.0.0.5"]),
        ("[::]:8080", "::", "http://[::1]:8080", ["192.168.1.20", "10.0.0.5"]),
        ("10.0.0.5:8080", "10.0.0.5", "http://10.0.0.5:8080", ["10.0.0.5"]),
        ("shop.example:0", "10.0.0.5", "http://10.0.0.5:8080", ["shop.example"]),
        ("", "127.0.0.1", "http://127.0.0.1:8080", []),
    ],
)
def test_server_lists_the_addresses_for_other_devices(
    monkeypatch, capsys, given, bound, url, network_hosts
):
    interfaces = "192.168.1.20/24", "169.254.3.4/16", "10.0.0.5/8"
    announce(monkeypatch, given=given, bound=bound, interfaces=interfaces, as_json=True)
    event = json.loads(capsys.readouterr().out)
    assert event["url"] == url
    assert event["network_urls"] == [f"http://{host}:8080" for host in network_hosts]


def test_machine_without_an_address_still_serves_its_page(monkeypatch, capsys):
    announce(monkeypatch, given="0.0.0.0:8080", bound="0.0.0.0")
    printed = capsys.readouterr().out
    assert "open http://127.0.0.1:8080" in printed
    assert "no network address yet" in printed


def test_name_that_resolves_to_loopback_is_not_offered_to_phones(monkeypatch, capsys, caplog):
    announce(monkeypatch, given="office-pc:8080", bound="127.0.1.1")
    assert "other devices" not in capsys.readouterr().out
    assert "office-pc resolves to 127.0.1.1" in caplog.text


@pytest.mark.parametrize(("key", "warns"), [(None, True), ("web.key", False)])
def test_web_command_warns_if_nobody_can_sign_in(caplog, key, warns):
    options = make_parser().parse_args(["web", "--cluster=shop", "--bind=0.0.0.0:8080"])
    options.key = key
    assert web._access(options, "0.0.0.0")["needs_credential"]
    assert ("distinv keygen" in caplog.text) == warns


def test_missing_web_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "uvicorn", None)
    with pytest.raises(ConfigError, match=r"distinv\[web\]"):
        page.listen_for_page("0", has_key=False)
