"""`run_in_window` is bounded, keeps the order of results, and stops at an error."""

import anyio
import pytest

from distinv.api.backend import WINDOW
from distinv.client.window import run_in_window
from distinv.testing import jumping_clock

pytestmark = pytest.mark.anyio


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


@pytest.mark.parametrize("groups", [1, 2, 60])
async def test_nested_steps_share_one_window(groups):
    running = []
    widths = []

    async def step(key):
        running.append(key)
        widths.append(len(running))
        await anyio.sleep(1 + key % 3)
        running.pop()
        return key

    keys = list(range(120 // groups))
    results = await run_in_window(lambda _: run_in_window(step, keys), range(groups))
    assert results == [keys] * groups
    assert max(widths) == WINDOW


async def test_error_of_the_earliest_key_is_raised_once_the_started_steps_have_ended():
    ended = []

    async def step(key):
        await anyio.sleep(1 if key == 7 else 2)
        ended.append(key)
        if key in (3, 7):
            raise KeyError(key)

    with pytest.raises(KeyError, match="3"):
        await run_in_window(step, range(2 * WINDOW))
    assert sorted(ended) == list(range(WINDOW))
