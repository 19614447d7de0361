"""The manual's first examples spare the real shop, and going back loses no data needlessly."""

import re
from pathlib import Path

DOCS = Path(__file__).parents[2] / "docs"


def test_front_page_aims_its_example_at_no_cluster() -> None:
    assert "InventoryClient(" not in (DOCS / "index.md").read_text("utf-8")


def test_first_http_request_goes_to_the_trial_cluster() -> None:
    page = (DOCS / "use/http.md").read_text("utf-8")
    setup, request, *_ = re.findall(r"```console\n(.*?)```", page, re.DOTALL)
    assert setup.startswith("$ export DISTINV_CLUSTER=trial\n")
    assert "shop" not in setup
    (port,) = re.findall(r"\$ distinv web --bind 127\.0\.0\.1:(\d+)", setup)
    assert f"$ curl localhost:{port}/ship" in request
    for other_page in "start/quickstart.md", "run/growing.md", "use/testing.md":
        assert f":{port}" not in (DOCS / other_page).read_text("utf-8")
    for sku in re.findall(r'"([A-Z]+)"', request):
        assert f"$ distinv items put {sku}\n" in setup


def test_going_back_starts_with_the_way_that_loses_nothing() -> None:
    page = (DOCS / "run/upgrading.md").read_text("utf-8")
    _, _, section = page.partition("## Going back to the earlier release")
    before_restore, _, _ = section.partition("You lose every change")
    for phrase in "lose nothing", "`--web`", "`--backups DIR`":
        assert phrase in before_restore
