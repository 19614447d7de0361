"""Rights of callers without a valid credential, and the information they can see."""

import re
import shutil
import socket
import ssl
import subprocess
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from pathlib import Path

import anyio
import httpx
import pytest
import trustme
from support.web.asgi_caller import Caller
from support.web.every_operation import every_request
from support.web.served import read_to_end, served

from distinv import InventoryClient, LiveStock, errors, new_key
from distinv.credentials import make_claims, write_credential
from distinv.http_errors import problem_of
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app
from distinv.web.cookies import credential_cookie
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

KEY = new_key()
NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
SHIPPED = Path(__file__).parents[3] / "examples" / "deploy" / "nginx.conf"
ADDRESS = re.compile(rb"\d+\.\d+\.\d+\.\d+")
ONE = {"lines": {"MUG": 1}}

in_virtual_time = pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio")])
on_sockets = pytest.mark.parametrize("anyio_backend", ["asyncio"])
needs_nginx = pytest.mark.skipif(NGINX is None, reason="nginx is not installed")


def token(key=KEY):
    return write_credential(make_credential(key, make_claims("ann", "office"))).split()[-1]


@asynccontextmanager
async def shop(*, needs_credential=False, **access):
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
            needs_credential=needs_credential,
            **access,
        )
        app.state.cookie = credential_cookie(client, {})
        yield app


@pytest.mark.slow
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


@pytest.mark.slow
@in_virtual_time
@pytest.mark.parametrize("needs_credential", [False, True])
async def test_metrics_are_not_served_under_a_foreign_host_name(needs_credential):
    async with shop(needs_credential=needs_credential) as app:
        for host, status in ("other.example", 421), ("localhost:1", 200), ("192.0.2.7:8080", 200):
            assert (await Caller(app, host=host)("GET", "/metrics")).status == status
        rejected = await Caller(app, host="other.example")("GET", "/items")
        assert rejected.status == (401 if needs_credential else 421)
        assert not ADDRESS.search(rejected.body)


@pytest.mark.slow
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


@pytest.mark.slow
@in_virtual_time
async def test_cluster_status_is_available_to_a_credential_during_quorum_loss():
    async with MemoryCluster(key=KEY) as cluster:
        till = make_credential(KEY, make_claims("till", "sell"))
        async with cluster.client(None, key=till) as client:
            await client.whoami()
            for server in await cluster.followers():
                await cluster.crash(server)
            await anyio.sleep(3)
            assert (await Caller(make_app(client, needs_credential=False))("GET", "/cluster")).json[
                "leader"
            ] is None


@pytest.mark.slow
@in_virtual_time
async def test_readyz_does_not_reveal_server_addresses():
    async with MemoryCluster(1, key=KEY) as cluster, cluster.client(key=new_key()) as client:
        answer = await Caller(make_app(client, needs_credential=False))("GET", "/readyz")
    assert (answer.status, answer.code) == (503, "permission_denied")
    assert not ADDRESS.search(answer.body)


def test_error_responses_hide_server_addresses_but_not_similar_skus():
    assert "10." not in problem_of(errors.NoServer("It answers at 10.0.0.1:4747.")).body["detail"]
    assert "1.2.3.4" in problem_of(errors.UnknownItem("No item '1.2.3.4'.")).body["detail"]


# --- browsers -------------------------------------------------------------------------------------


async def head_of(call, path, **headers):
    async with call.stream("GET", path, **headers) as parts:
        return await anext(parts)


@pytest.mark.slow
@in_virtual_time
async def test_only_watch_accepts_the_cookie_of_the_page():
    async with shop(needs_credential=True) as app, app.router.lifespan_context(app):
        call = Caller(app, cookie=f"{app.state.cookie}={token()}", sec_fetch_site="same-origin")
        assert (await head_of(call, "/watch"))[0] == 200
        for operation, path, value in every_request():
            if path != "/watch":
                assert (await call(operation.method, path, value)).status == 401, path
        for headers, status in (
            ({"sec_fetch_site": "same-site"}, 403),
            ({"origin": "https://other.example"}, 403),
            ({"cookie": f"{app.state.cookie}={token(new_key())}"}, 403),
            ({"cookie": f"{app.state.cookie}=\xe4"}, 401),
            ({"cookie": "other=1"}, 401),
        ):
            assert (await head_of(call, "/watch", **headers))[0] == status, headers


@pytest.mark.slow
@in_virtual_time
async def test_host_may_lack_the_port_only_if_the_browser_reports_the_same_origin():
    async with shop() as app:
        for host, origin, site, status in (
            ("localhost", "https://localhost:8443", "same-origin", 200),
            ("localhost", "https://localhost:8443", "same-site", 403),
            ("localhost", "https://localhost:8443", None, 403),
            ("localhost:8080", "https://localhost:8443", "same-origin", 403),
            ("localhost", "https://rebound.example:8443", "same-origin", 403),
            ("rebound.example", "https://rebound.example:8443", "same-origin", 421),
        ):
            call = Caller(app, host=host, origin=origin, **{"sec_fetch_site": site} if site else {})
            assert (await call("POST", "/ship", ONE)).status == status, (host, origin, site)


@pytest.mark.slow
@in_virtual_time
async def test_listed_origin_may_call_the_api_but_not_the_page():
    allowed, cookies = "access-control-allow-origin", "access-control-allow-credentials"
    options = {"origins": ["https://Shop.example:443/"], "path_prefix": "/stock"}
    async with shop(needs_credential=True, **options) as app, app.router.lifespan_context(app):
        call = Caller(app, origin="https://shop.example", sec_fetch_site="same-site")
        asking = {"access_control_request_method": "PUT"}
        asking["access_control_request_headers"] = "authorization, if-match"
        asked = await call("OPTIONS", "/stock/items/MUG", **asking)
        assert (asked.status, asked.headers[allowed]) == (200, "https://shop.example")
        read = await call("GET", "/stock/items/MUG", authorization=f"Bearer {token()}")
        assert (read.status, cookies in read.headers) == (200, False)
        assert "ETag" in read.headers["access-control-expose-headers"]
        rejected = await call("POST", "/stock/ship", ONE)
        assert (rejected.status, allowed in rejected.headers) == (401, True)

        cookie = f"{app.state.cookie}={token()}"
        status, headers = await head_of(call, "/stock/watch", cookie=cookie)
        assert (status, headers[cookies]) == (200, "true")
        for path, expected in ("/stock/", 403), ("/stock/metrics", 200):
            status, headers = await head_of(call, path, cookie=cookie)
            assert (status, allowed in headers) == (expected, False)
        for other in "http://shop.example", "https://shop.example.org", "null":
            status, headers = await head_of(call, "/stock/watch", cookie=cookie, origin=other)
            assert (status, allowed in headers) == (403, False)
            assert (await call("OPTIONS", "/stock/ship", origin=other, **asking)).status == 400


@pytest.mark.slow
@in_virtual_time
@pytest.mark.parametrize("origins", [[], ["http://localhost:5173"]])
async def test_other_origin_has_anonymous_rights_only_if_it_is_listed(origins):
    async with shop(origins=origins) as app:
        call = Caller(app, origin="http://localhost:5173", sec_fetch_site="same-site")
        sold = await call("POST", "/ship", ONE)
        assert sold.status == (200 if origins else 403)
        assert ("access-control-allow-origin" in sold.headers) == bool(origins)
        assert (await call("POST", "/ship", ONE, host="rebound.example")).status == 421


@pytest.mark.slow
@in_virtual_time
async def test_links_have_the_prefix_whether_or_not_the_proxy_removes_it():
    async with shop(path_prefix="/shop/stock/") as app, app.router.lifespan_context(app):
        call = Caller(app)
        assert (await call("GET", "/shop/stock")).headers["location"] == "/shop/stock/"
        for number, sent in enumerate(("", "/shop/stock"), 1):
            held = await call("POST", f"{sent}/reservations", ONE)
            assert held.headers["location"] == f"/shop/stock/reservations/{number}"
            described = await call("GET", f"{sent}/openapi.json")
            assert described.json["servers"] == [{"url": "/shop/stock"}]
            links = re.findall(
                rb'(?:href|src|action)="(/.*?)"', (await call("GET", f"{sent}/")).body
            )
            assert {link[:12] for link in links} == {b"/shop/stock/"}
            form = f"credential={token()}".encode()
            signed_in = await call("POST", f"{sent}/ui/sign-in", body=form)
            assert "Path=/shop/stock/;" in signed_in.headers["set-cookie"]


@pytest.mark.parametrize(
    "options",
    [
        *[{"path_prefix": each} for each in ("stock", "//a.example", "/a/..", "/a;b", "/items")],
        *[
            {"origins": [each]}
            for each in ("*", "null", "https://*.example", "https://a.example/b")
        ],
    ],
    ids=str,
)
def test_invalid_prefix_or_origin_is_rejected(options):
    with pytest.raises(errors.ConfigError, match=r"prefix|origin"):
        make_app(InventoryClient("shop"), needs_credential=False, **options)


@pytest.mark.slow
@on_sockets
async def test_shutdown_ends_an_open_stream_cleanly(caplog):
    async with shop() as app, AsyncExitStack() as stack:
        async with served(app) as port:
            stream = await stack.enter_async_context(await anyio.connect_tcp("127.0.0.1", port))
            await stream.send(b"GET /watch?after=0 HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert b" 200 " in await stream.receive()
        assert (await read_to_end(stream)).endswith(b"0\r\n\r\n")
    assert not [each for each in caplog.records if each.exc_info]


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


@pytest.mark.slow
@pytest.mark.extended
@needs_nginx
@on_sockets
async def test_default_nginx_config_grants_no_anonymous_rights(tmp_path):
    async with shop(direct=True) as app, served(app) as port:
        block = f"server {{ listen PORT; location / {{ proxy_pass http://127.0.0.1:{port}; }} }}"
        async with nginx(tmp_path, block, "http") as web:
            assert (await web.post("/ship", json=ONE)).status_code == 401
            assert "MUG" not in (await web.get("/")).text


@pytest.mark.slow
@pytest.mark.extended
@needs_nginx
@on_sockets
@pytest.mark.parametrize(
    ("prefix", "changes"),
    [
        ("", {}),
        ("/stock", {"= /metrics": "= /stock/metrics", "/ {": "/stock/ {", "$http_host": "$host"}),
    ],
    ids=["as shipped", "under a prefix, with a Host that lacks the port"],
)
async def test_example_nginx_config_works(tmp_path, prefix, changes):
    async with shop(direct=True, path_prefix=prefix) as app, served(app) as port:
        block = SHIPPED.read_text().replace("8080", str(port)).replace("listen 443", "listen PORT")
        for old, new in {"/etc/distinv": str(tmp_path), **changes}.items():
            assert old in block
            block = block.replace(old, new)
        async with nginx(tmp_path, block, "https") as web:
            browser = {"Origin": str(web.base_url), "Sec-Fetch-Site": "same-origin"}
            web.base_url = web.base_url.join(prefix)
            assert (await web.post("/ship", json=ONE)).status_code == 401
            assert (await web.get("/metrics")).status_code == 404

            signed_in = await web.post("/ui/sign-in", data={"credential": token()}, headers=browser)
            assert "Secure" in signed_in.headers["set-cookie"]
            assert signed_in.headers["location"] == f"{prefix}/"
            assert "MUG" in (await web.get("/")).text
            watch = web.stream("GET", "/watch?after=0", headers=browser)
            async with watch as events, aclosing(events.aiter_bytes()) as parts:
                assert b"event: change" in await anext(parts)

            web.headers["Authorization"] = f"Bearer {token()}"
            seen = {"If-Match": (await web.put("/items/A%2F%2FB", json={})).headers["etag"]}
            assert seen["If-Match"].startswith("W/")  # The response was compressed.
            changed = await web.put("/items/A%2F%2FB", json={"name": "x"}, headers=seen)
            assert changed.json()["sku"] == "A//B"
            assert (await web.put("/items/A%2F%2FB", json={}, headers=seen)).status_code == 412
            large = b"sku,quantity\nMUG,1\n" + (b"," * 1_000 + b"\n") * 1_100
            assert (await web.post("/imports/receive", content=large)).json()["applied"] == 1


@pytest.mark.slow
@in_virtual_time
async def test_layout_is_not_parsed_for_a_credential_of_another_cluster(monkeypatch):
    parsed = []
    monkeypatch.setattr("distinv.web.files._layout_of", parsed.append)
    async with shop() as app, app.router.lifespan_context(app):
        for key, expected in (new_key(), []), (KEY, ["text"]):
            call = Caller(app, authorization=f"Bearer {token(key)}")
            await call("POST", "/imports/set?dry_run=true&layout=text", body=b"sku,on_hand\n")
            assert parsed == expected
