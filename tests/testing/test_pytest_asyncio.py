"""The `distinv_cluster` fixture under pytest-asyncio."""

from pathlib import Path

import pytest
from support.testing.pytest_runs import loading_the_plugin, run_pytest

pytest.importorskip("pytest_asyncio", minversion="1.4")

_CONFTEST = """
from distinv.testing import jumping_loop

def pytest_asyncio_loop_factories(config, item):
    return {"jumping": jumping_loop}
"""

_TEST = """
import asyncio
import pytest

{mark}
async def test_an_abandoned_cart(distinv_cluster):
    async with distinv_cluster.client() as inventory:
        await inventory.put_item("VASE")
        await inventory.receive({{"VASE": 1}})
        cart = await inventory.reserve({{"VASE": 1}}, ttl=2)
        await distinv_cluster.restart(await distinv_cluster.leader())
        await asyncio.sleep(3)
        assert (await inventory.get_reservation(cart)).state == "expired"
"""


@pytest.mark.parametrize(
    ("mode", "mark"), [("strict", "@pytest.mark.asyncio"), ("auto", "")], ids=["strict", "auto"]
)
@pytest.mark.slow
def test_cluster_fixture_works_in_both_pytest_asyncio_modes(
    tmp_path: Path, mode: str, mark: str
) -> None:
    """A plain async fixture is not awaited in one mode, and exits in the wrong task in the
    other.
    """
    (tmp_path / "conftest.py").write_text(_CONFTEST)
    (tmp_path / "test_shop.py").write_text(_TEST.format(mark=mark))
    (tmp_path / "pytest.ini").write_text(
        f"[pytest]\nasyncio_mode = {mode}\nasyncio_default_fixture_loop_scope = function\n"
    )
    ran = run_pytest(tmp_path, *loading_the_plugin())
    assert ran.returncode == 0, ran.stdout + ran.stderr
