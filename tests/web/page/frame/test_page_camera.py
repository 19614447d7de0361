"""The server's part of the camera: which codes a frame yields, and who may send one."""

import threading

import anyio
import pytest
from support.web.asgi_caller import Caller
from support.web.asgi_shop import KEY, AsgiShop, running_page
from support.web.camera_frames import HEIGHT, WIDTH, frame

from distinv.credentials import make_claims
from distinv.inventory.protocol.gtins import spellings
from distinv.testing import MemoryCluster
from distinv.web.page.frame import camera
from distinv.wire.keyring import make_credential

EAN = "4006381333931"
MIDDLE = HEIGHT // 2
MUG = frame((EAN, "EAN13", MIDDLE))


def texts_in(pixels):
    return camera.codes_in(pixels, WIDTH, HEIGHT)


@pytest.mark.parametrize(
    ("printed", "kind", "stored"),
    [
        (EAN, "EAN13", EAN),
        ("9780306406157", "EAN13", "9780306406157"),
        ("96385074", "EAN8", "96385074"),
        ("036000291452", "UPCA", "036000291452"),
        ("04252614", "UPCE", "04252614"),
        ("14006381333938", "ITF", "14006381333938"),
        (f"(01)0{EAN}(10)A", "Code128", EAN),
        (f"(10)LOT(01)0{EAN}", "DataMatrix", EAN),
        (f"https://example.com/01/0{EAN}?note={'x' * 128}", "QRCode", EAN),
        (f"10LOT\x1d010{EAN}", "QRCode", EAN),
    ],
)
def test_camera_reads_a_gtin_in_a_spelling_that_finds_its_item(printed, kind, stored):
    (text,) = texts_in(frame((printed, kind, MIDDLE)))
    assert stored.zfill(14) in spellings(text)


@pytest.mark.parametrize(
    ("sku", "kind"),
    [
        ("00417", "Code128"),
        ("GRÖSSE-1", "Code128"),
        ("A/B+C", "Code39Std"),
        ("茶-1", "QRCode"),
        ("Ж" * 128, "QRCode"),
    ],
)
def test_camera_reads_a_sku_unchanged(sku, kind):
    assert texts_in(frame((sku, kind, MIDDLE))) == [sku]


@pytest.mark.parametrize(
    "text", ["MUG\tCUP", "MUG\nCUP", "x" * 129, "https://a/ui/sign-in#b", "distinv-credential:b"]
)
def test_camera_withholds_a_credential_and_a_text_that_no_field_takes(text):
    assert texts_in(frame((text, "QRCode", MIDDLE))) == [""]


def test_camera_lists_the_code_nearest_the_center_first():
    pixels = frame(("TOP", "Code128", 100), ("NEAR", "QRCode", 260), ("LOW", "Code128", 420))
    assert texts_in(pixels) == ["NEAR", "TOP", "LOW"]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
async def shop():
    async with (
        MemoryCluster(1, key=KEY) as cluster,
        cluster.client(timeout=60) as client,
        running_page(client, open_client=lambda key: cluster.client(None, key=key, timeout=60)) as (
            app,
            stock,
        ),
    ):
        yield AsgiShop(cluster, client, stock, app)


async def send(shop, pixels=MUG, *, size=(WIDTH, HEIGHT), tab=1, **headers):
    path = f"/ui/camera?width={size[0]}&height={size[1]}&tab={tab}"
    return await Caller(shop.app)("POST", path, body=pixels, **shop.headers, **headers)


@pytest.mark.anyio
async def test_camera_frame_needs_the_right_to_read_and_the_same_origin(shop):
    assert (await send(shop, origin="https://example.com")).status == 403
    await shop.sign_in(make_credential(KEY, make_claims("ann", "read")))
    assert (await send(shop)).json == [EAN]
    shop.headers["cookie"] = shop.headers["cookie"][:-8]
    assert (await send(shop)).status == 403


@pytest.mark.anyio
async def test_camera_frame_must_have_its_stated_size_within_the_limit(shop):
    assert (await send(shop, b"", size=(0, 0))).status == 400
    assert (await send(shop, MUG[1:])).status == 400
    assert (await send(shop, bytes(641), size=(641, 1))).status == 400
    assert (await send(shop, bytes(641 * 640), size=(641, 640))).status == 413
    for width, height in (1, 1), (640, 1), (1, 640), (640, 640):
        assert (await send(shop, bytes(width * height), size=(width, height))).json == []


@pytest.mark.anyio
@pytest.mark.parametrize("tabs", [[1, 1], range(camera.FRAMES_MAX + 1)])
async def test_camera_takes_one_frame_for_each_tab_and_few_in_all(shop, monkeypatch, tabs):
    may_finish = threading.Event()
    statuses = []

    def decode_slowly(*_frame):
        may_finish.wait()
        return []

    async def send_one(tab):
        statuses.append((await send(shop, tab=tab)).status)
        may_finish.set()

    monkeypatch.setattr(camera, "codes_in", decode_slowly)
    async with anyio.create_task_group() as group:
        for tab in tabs:
            group.start_soon(send_one, tab)
    assert statuses == [503] + [200] * (len(tabs) - 1)
    assert (await send(shop)).status == 200
