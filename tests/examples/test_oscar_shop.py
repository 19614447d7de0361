"""The django-oscar example. Install examples/oscar_shop/requirements.txt to run its scenarios."""

import os
import sys
from importlib.util import find_spec
from pathlib import Path
from urllib.parse import urlsplit

import anyio
import pytest

from distinv.testing import ServerProcesses
from distinv.testing.log_services import is_installed, log_service

ROOT = Path(__file__).parents[2]


@pytest.mark.slow
@pytest.mark.extended
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_oscar_shop_keeps_stock_in_step_within_40_lines(tmp_path):
    lines = (ROOT / "examples/oscar_shop/stock.py").read_text("utf-8").splitlines()
    assert len([line for line in lines if line.strip()]) <= 40

    if find_spec("oscar") is None:
        pytest.skip("django-oscar is not installed")
    if not is_installed("postgresql"):
        pytest.skip("postgresql is not installed")
    (tmp_path / "media").mkdir()
    async with log_service("postgresql", nodes=1) as database, ServerProcesses(1) as servers:
        url = urlsplit(database.url)
        environment = os.environ | {
            "PYTHONPATH": os.pathsep.join(map(str, [ROOT, ROOT / "examples", ROOT / "tests"])),
            "DJANGO_SETTINGS_MODULE": "oscar_shop.settings",
            "PGHOST": url.hostname,
            "PGPORT": str(url.port),
            "PGUSER": url.username,
            "PGDATABASE": url.path.removeprefix("/"),
        }
        script = Path(__file__).with_name("oscar_scenarios.py")
        command = [sys.executable, script, servers.cluster, servers.servers[0].place.bind]
        with anyio.fail_after(300):
            await anyio.run_process(
                command, cwd=tmp_path, env=environment, stdout=None, stderr=None
            )
