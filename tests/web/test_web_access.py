"""Rights of callers without a valid credential, and the information they can see."""

from __future__ import annotations

import re
import shutil
import socket
import ssl
import subprocess
from contextlib import aclosing, asynccontextmanager
from pathlib import Path

import anyio
import httpx
import pytest
import trustme
from asgi_caller import Caller
from every_operation import every_request
from served import served

from distinv import LiveStock, errors, new_key
from distinv.credentials import make_claims, write_credential
from distinv.http_errors import problem_of
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

KEY = new_key()
NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
SHIPPED = Path(__file__).parents[2] / "examples" / "deploy" / "nginx.conf"
ADDRESS = re.compile(rb"\d+\.\d+\.\d+\.\d+")
ONE = {"lines": {"MUG": 1}}

in_virtual_time = pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio")])
on_sockets = pytest.mark.parametrize("anyio_backend", ["asyncio"])
needs_nginx = pytest.mark.skipif(NGINX is None, reason="nginx is not installed")


def token(key=KEY):
    return write_credential(make_credential(key, make_claims("ann", "office"))).split()[-1]


@asynccontextmanager
async def shop(**access):
    async with (
        MemoryCluster(1, key=KEY) as cluster,
        cluster.client() as client,
        LiveStock(client) as stock,
    ):
        await client.put_item("MUG")
        await stock.wait((await client.receive({"MUG": 5})).seq)
        app = make_app(
            client,
            open_client=lambda credential: cluster.client(None, key=credential),
            hosts=["localhost", "127.0.0.1"],
            stock=stock,
            **access,
        )
        yield app


@in_virtual_time
@pytest.mark.parametrize("direct", [True, False])
async def test_proxied_requests_require_a_credential(direct):
    async with shop(direct=direct) as app:

        async def by_http_1_0(scope, receive, send):
            await app({**scope, "http_version": "1.0"}, receive, send)

        names = "forwarded via x_real_ip x_forwarded_for x_forwarded_proto x_forwarded_x cdn_loop"
        for call in Caller(by_http_1_0), *[Caller(app, **{name: ""}) for name in names.split()]:
            found = [(await call("GET", path)).status for path in ("/items", "/", "/healthz")]
            assert found == ([401, 403, 200] if direct else [200, 200, 200])
        assert (await Caller(app)("GET", "/items")).status == 200


@in_virtual_time
@pytest.mark.parametrize("needs_credential", [False, True])
async def test_metrics_are_not_served_under_a_foreign_host_name(needs_credential):
    async with shop(needs_credential=needs_credential) as app:
        for host, status in ("other.example", 421), ("localhost:1", 200), ("192.0.2.7:8080", 200):
            assert (await Caller(app, host=host)("GET", "/metrics")).status == status
        rejected = await Caller(app, host="other.example")("GET", "/items")
        assert rejected.status == (401 if needs_credential else 421)
        assert not ADDRESS.search(rejected.body)


@in_virtual_time
@pytest.mark.parametrize("key", [new_key(), KEY], ids=["foreign", "revoked"])
async def test_server_addresses_are_hidden_if_the_credential_is_invalid(key):
    async with shop() as app, app.router.lifespan_context(app):
        await Caller(app)("PUT", "/revocations/ann")
        call = Caller(app, authorization=f"Bearer {token(key)}")
        for operation, path, value in every_request():
            rejected = await call(operation.method, path, value)
            assert rejected.status == 403, path
            assert not ADDRESS.search(rejected.body), rejected.body


@in_virtual_time
async def test_cluster_status_is_available_to_a_credential_during_quorum_loss():
    async with MemoryCluster(key=KEY) as cluster:
        till = make_credential(KEY, make_claims("till", "sell"))
        async with cluster.client(None, key=till) as client:
            await client.whoami()
            for server in await cluster.followers():
                await cluster.crash(server)
            await anyio.sleep(3)
            assert (await Caller(make_app(client))("GET", "/cluster")).json["leader"] is None


@in_virtual_time
async def test_readyz_does_not_reveal_server_addresses():
    async with MemoryCluster(1, key=KEY) as cluster, cluster.client(key=new_key()) as client:
        answer = await Caller(make_app(client))("GET", "/readyz")
    assert (answer.status, answer.code) == (503, "permission_denied")
    assert not ADDRESS.search(answer.body)


def test_error_responses_hide_server_addresses_but_not_similar_skus():
    assert "10." not in problem_of(errors.NoServer("It answers at 10.0.0.1:4747.")).body["detail"]
    assert "1.2.3.4" in problem_of(errors.UnknownItem("No item '1.2.3.4'.")).body["detail"]


# --- behind nginx ---------------------------------------------------------------------------------


@asynccontextmanager
async def nginx(folder, block, scheme):
    """Run nginx with a `server` block that listens on PORT, and yield an HTTP client for it."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    kinds = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
    temporary = "".join(f"{kind}_temp_path {folder}/{kind};" for kind in kinds)
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {folder}/pid; events {{}}\n"
        f"http {{ access_log off; {temporary}\n{block.replace('PORT', f'127.0.0.1:{port}')} }}"
    )
    authority, trust = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    authority.configure_trust(trust)
    certificate = authority.issue_cert("127.0.0.1")
    certificate.cert_chain_pems[0].write_to_path(folder / "stock.example.crt")
    certificate.private_key_pem.write_to_path(folder / "stock.example.key")
    transport = httpx.AsyncHTTPTransport(verify=trust, retries=6)  # Retry until nginx is listening.
    url = f"{scheme}://127.0.0.1:{port}"
    with subprocess.Popen([NGINX, "-e", "stderr", "-c", folder / "nginx.conf"]) as process:
        try:
            async with httpx.AsyncClient(base_url=url, transport=transport, timeout=30) as web:
                yield web
        finally:
            process.kill()


@needs_nginx
@on_sockets
async def test_default_nginx_config_grants_no_anonymous_rights(tmp_path):
    async with shop(direct=True) as app, served(app) as port:
        block = f"server {{ listen PORT; location / {{ proxy_pass http://127.0.0.1:{port}; }} }}"
        async with nginx(tmp_path, block, "http") as web:
            assert (await web.post("/ship", json=ONE)).status_code == 401
            assert "MUG" not in (await web.get("/")).text


@needs_nginx
@on_sockets
async def test_example_nginx_config_works(tmp_path):
    async with shop(direct=True) as app, served(app) as port:
        block = SHIPPED.read_text().replace("8080", str(port)).replace("listen 443", "listen PORT")
        async with nginx(tmp_path, block.replace("/etc/distinv", str(tmp_path)), "https") as web:
            assert (await web.post("/ship", json=ONE)).status_code == 401
            assert (await web.get("/metrics")).status_code == 404

            origin = {"Origin": str(web.base_url)}
            signed_in = await web.post("/ui/sign-in", data={"credential": token()}, headers=origin)
            assert "Secure" in signed_in.headers["set-cookie"]
            assert "MUG" in (await web.get("/")).text

            web.headers["Authorization"] = f"Bearer {token()}"
            seen = {"If-Match": (await web.put("/items/A%2F%2FB", json={})).headers["etag"]}
            changed = await web.put("/items/A%2F%2FB", json={"name": "x"}, headers=seen)
            assert changed.json()["sku"] == "A//B"
            large = b"sku,quantity\nMUG,1\n" + (b"," * 1_000 + b"\n") * 1_100
            assert (await web.post("/imports/receive", content=large)).json()["applied"] == 1
            watch = web.stream("GET", "/watch?after=0")
            async with watch as events, aclosing(events.aiter_bytes()) as parts:
                assert b"event: change" in await anext(parts)
