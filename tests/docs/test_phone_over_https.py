"""A shop and a phone in two network namespaces: what the Wi-Fi sees, and what each port answers."""

import hashlib
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlencode

import pytest
import trustme
from documents import ROOT
from hosts import PATIENCE_S, ip, open_chain

from distinv.credentials import CREDENTIAL_PREFIX
from distinv.testing.torture.faults.privileges import name_of

pytestmark = pytest.mark.slow

SHOP = "10.0.0.5"
SERVE = "serve --data shop --expect 1 --no-backups"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    with pytest.MonkeyPatch.context() as patch:
        # Servers of later modules must not learn that a cluster named shop has its data here.
        patch.setenv("XDG_STATE_HOME", str(folder / "state"))
        yield folder


@pytest.fixture(scope="module")
def chain(folder):
    with open_chain(folder, {"shop": SHOP, "phone": "10.0.0.6"}) as chain:
        ip("shop", "address add fd00::5/64 dev eth0 nodad")
        ip("phone", "address add fd00::6/64 dev eth0 nodad")
        chain.run("shop", "keygen shop.key")
        chain.run("shop", "credential phone --may warehouse --out phone.key")
        chain.serve("shop", f"{SERVE} --web 0.0.0.0:8080")
        chain.wait_for("shop", bool)
        chain.run("shop", "items put MUG")
        wait_for_log(chain, "other devices open")
        yield chain


def wait_for_log(chain, text):
    deadline = time.monotonic() + PATIENCE_S
    while text not in chain.log("shop"):
        assert time.monotonic() < deadline, chain.log("shop")
        time.sleep(0.05)


def connect(host, address):
    """Return a connection from a host. Only a thread enters the host's namespace."""

    def from_namespace():
        with Path("/run/netns", name_of(host)).open() as namespace:
            os.setns(namespace, os.CLONE_NEWNET)
        return socket.create_connection(address, PATIENCE_S)

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(from_namespace).result()


def connect_tls(certificate, address=(SHOP, 8443)):
    context = ssl.create_default_context(cafile=certificate)
    return context.wrap_socket(connect("phone", address), server_hostname=address[0])


def ask(connected, path, method="GET", body=None, **headers):
    with closing(HTTPConnection(SHOP)) as connection:
        connection.sock = connected
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.headers, response.read().decode()


def ask_plain(*request, port=8080, **headers):
    return ask(connect("phone", (SHOP, port)), *request, **headers)


def token_in(folder):
    return (folder / "phone.key").read_text().split()[-1].removeprefix(CREDENTIAL_PREFIX)


def start_web(chain, arguments):
    """Start `distinv web`, and return it once it has printed its first line."""
    process = chain.start(
        "shop", f"web {arguments}", stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    assert "serves the cluster" in process.stdout.readline()
    return process


def test_capture_of_a_sign_in_and_a_booking_has_no_secret(chain, folder):
    phone = sys.executable, str(Path(__file__).with_name("phone.py"))
    subprocess.run(
        [
            "ip",
            "netns",
            "exec",
            name_of("phone"),
            *phone,
            f"http://{SHOP}:8080",
            "phone.key",
            "wire",
        ],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": os.pathsep.join([str(ROOT), str(ROOT / "tests")])},
        check=True,
    )
    assert re.search(r"\b3\b", chain.run("shop", "available MUG"))
    captured = (folder / "wire").read_bytes()
    assert b"GET /ui/sign-in" in captured
    assert b"GET / " in captured
    assert token_in(folder).encode() not in captured
    assert b"cookie" not in captured.lower()


def test_printed_fingerprint_is_that_of_the_served_certificate(chain, folder):
    with connect_tls(folder / "shop/page-certificate.pem") as connected:
        fingerprint = hashlib.sha256(connected.getpeercert(True)).digest().hex(":").upper()
    assert f"other devices open https://{SHOP}:8443;" in chain.log("shop")
    assert "browsers will warn" in chain.log("shop")
    assert f"\n  {fingerprint}\n" in chain.log("shop")


def test_cookie_is_secure_and_the_plain_port_deletes_an_old_one(chain, folder):
    form = urlencode({"credential": token_in(folder)})
    kind = {"Content-Type": "application/x-www-form-urlencoded"}
    connected = connect_tls(folder / "shop/page-certificate.pem")
    status, headers, _ = ask(connected, "/ui/sign-in", "POST", form, **kind)
    assert status == 303
    assert all("; Secure" in cookie for cookie in headers.get_all("set-cookie"))
    cookie = headers["set-cookie"].partition(";")[0]
    status, headers, _ = ask_plain("/", Cookie=cookie)
    assert status == 307
    assert headers["set-cookie"].startswith(cookie.partition("=")[0] + '="";')
    assert "Max-Age=0" in headers["set-cookie"]
    status, headers, _ = ask_plain("/ui/sign-in", "POST", form, **kind)
    assert (status, headers["set-cookie"]) == (403, None)
    owner = connect("shop", ("127.0.0.1", 8080))
    status, headers, _ = ask(owner, "/ui/sign-in", "POST", form, **kind)
    assert status == 303
    assert "Secure" not in headers["set-cookie"]


def test_plain_port_serves_other_devices_only_monitoring(chain, folder):
    for path in "/healthz", "/readyz", "/metrics":
        assert ask_plain(path)[0] == 200
    claims = {"Host": "127.0.0.1:8080", "X-Forwarded-For": "::1", "X-Forwarded-Proto": "https"}
    bearer = f"Bearer {token_in(folder)}"
    for request in ["/items"], ["/"], ["/items/CUP", "PUT", "{}"], ["/healthz/../items"]:
        status, _, text = ask_plain(*request, Authorization=bearer, **claims)
        assert (status, json.loads(text)["code"]) == (403, "https_required")
        assert ":8443" in text
    assert "CUP" not in chain.run("shop", "items")


@pytest.mark.parametrize("host", [SHOP, "elsewhere.example", f"{SHOP}:1@elsewhere.example", "[:"])
def test_redirect_stays_on_this_machine(chain, host):
    _, headers, _ = ask_plain("/ui/item?sku=A%2FB", Host=host)
    assert headers["location"] == f"https://{SHOP}:8443/ui/item?sku=A%2FB"


def test_invalid_request_over_tls_is_answered(chain, folder):
    with connect_tls(folder / "shop/page-certificate.pem") as connected:
        connected.sendall(b"GET / HTTP/1.1\r\n\r\n")
        assert connected.recv(1000).startswith(b"HTTP/1.1 400")
    assert ask_plain("/healthz")[0] == 200
    assert "Traceback" not in chain.log("shop")


@pytest.mark.parametrize("backend", ["asyncio", "uvloop"])
def test_web_command_serves_https_and_stops_despite_silent_phones(chain, folder, backend):
    web = start_web(chain, f"--bind [::]:9080 --path-prefix /stock --backend {backend}")
    assert f"https://{SHOP}:9443/stock;" in web.stdout.readline()
    assert ask_plain("/stock/healthz", port=9080)[0] == 200
    assert ask_plain("/stock/", port=9080)[1]["location"] == f"https://{SHOP}:9443/stock/"
    _, headers, _ = ask(connect("phone", ("fd00::5", 9080)), "/stock/", Host="[fd00::5]:9080")
    assert headers["location"] == "https://[fd00::5]:9443/stock/"
    assert ask(connect("shop", ("127.0.0.1", 9080)), "/stock/items")[0] == 401
    certificate = Path(os.environ["XDG_STATE_HOME"], "distinv/certificates/--.pem")
    with connect("phone", (SHOP, 9443)), connect_tls(certificate, (SHOP, 9443)) as idle:
        idle.sendall(b"GET /healthz HTTP/1.1\r\nHost: shop\r\n\r\n")
        assert idle.recv(1000).startswith(b"HTTP/1.1 200")
        connected = connect_tls(certificate, (SHOP, 9443))
        assert ask(connected, "/stock/items", Authorization=f"Bearer {token_in(folder)}")[0] == 200
        web.terminate()
        _, log = web.communicate(timeout=PATIENCE_S)
    assert web.returncode == 0
    assert "Traceback" not in log


def test_taken_tls_port_is_refused(chain):
    web = chain.start("shop", "web --bind 0.0.0.0:7080 --tls-port 8443", stderr=subprocess.PIPE)
    assert "another port for HTTPS with --tls-port" in web.communicate(timeout=PATIENCE_S)[1]


def test_plain_http_serves_a_proxy(chain, folder):
    start_web(chain, "--bind 0.0.0.0:6080 --plain-http")
    assert ask_plain("/items", port=6080, Authorization=f"Bearer {token_in(folder)}")[0] == 200
    with pytest.raises(ConnectionRefusedError):
        connect("phone", (SHOP, 6443))


def test_server_on_one_address_uses_the_operators_certificate(chain, folder):
    authority = trustme.CA()
    authority.cert_pem.write_to_path(folder / "authority.pem")
    issued = authority.issue_cert(SHOP)
    issued.cert_chain_pems[0].write_to_path(folder / "chain.pem")
    issued.private_key_pem.write_to_path(folder / "key.pem")
    command = f"{SERVE} --data other --cluster other --web {SHOP}:5080 --json --tls-cert chain.pem"

    refused = chain.start("shop", f"{command} --tls-key missing.pem", stderr=subprocess.PIPE)
    _, log = refused.communicate(timeout=PATIENCE_S)
    assert refused.returncode == 2
    assert "a certificate and its key" in log

    server = chain.start("shop", f"{command} --tls-key key.pem", stdout=subprocess.PIPE)
    page = next(event for event in map(json.loads, server.stdout) if event["event"] == "page")
    assert [page["url"]] == page["network_urls"] == [f"https://{SHOP}:5443"]
    assert ask(connect_tls(folder / "authority.pem", (SHOP, 5443)), "/healthz")[0] == 200
    assert not (folder / "other/page-certificate.pem").exists()
