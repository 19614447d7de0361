"""`distinv serve --web`: the page's address, rights and lifetime."""

from __future__ import annotations

import json
import os
import signal
import socket
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest
from support.cli.shop_command import page_url, serve

from distinv import new_key
from distinv.cli.main import main
from distinv.cli.serving import page, web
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
        with page.listen_for_page("") as listening:
            assert listening.getsockname()[0] == "127.0.0.1"
    assert "--web PORT" in caplog.text


@pytest.mark.parametrize("address", ["0.0.0.0:0", "[::]:0", "shop.example:0"])
def test_page_listens_only_on_loopback(monkeypatch, address):
    monkeypatch.setattr(web, "listen", pytest.fail)
    with pytest.raises(ConfigError, match="only on loopback"):
        page.listen_for_page(address)


def test_missing_web_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "uvicorn", None)
    with pytest.raises(ConfigError, match=r"distinv\[web\]"):
        page.listen_for_page("0")
