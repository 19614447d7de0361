"""The manual's experiments and the examples leave the shop of "Starting a shop" alone."""

import re
from pathlib import Path

import pytest
from documents import DOCS, ROOT, sections
from isolated import run_isolated
from shop_owner import OWN_SHOP, WALKS

USES_THE_SHOP = re.compile(
    r"""(?:--cluster[ =]|CLUSTER=|CLUSTER", "|(?:Cluster|Client)\(\s*"|\.py )shop\b(?!-)"""
    r"""|(?:--data |data_dir="|rm -r.* )(?:shop|backups)\b|\bnode-1\b|:8080\b"""
)
"""The shop's name, its directories, and the port of its page."""


@pytest.mark.slow
@pytest.mark.extended
def test_experiments_leave_the_running_shop_unchanged(tmp_path: Path) -> None:
    run_isolated("shop_owner.py", tmp_path)


def test_no_experiment_or_example_names_the_shop() -> None:
    """This also covers the fragments and the examples that the test above does not run."""
    may_name_the_shop = (*OWN_SHOP, "quick-start")
    texts = {
        f"{anchor} in walk {number}": section
        for number, walk in enumerate([*WALKS, sections(DOCS / "start/tutorial.md")])
        for anchor, section in walk.items()
        if anchor not in may_name_the_shop
    }
    for path in (*ROOT.glob("examples/*.py"), *ROOT.glob("examples/*/*")):
        if path.suffix in (".py", ".md", ".mjs") and path.parent.name != "deploy":
            texts[str(path.relative_to(ROOT))] = path.read_text("utf-8")
    assert {
        name: found for name, text in texts.items() if (found := USES_THE_SHOP.findall(text))
    } == {}


def test_every_page_starts_the_shop_with_the_same_command() -> None:
    pages = "../README.md", "start/quickstart.md", "use/page.md", "run/deployment.md"
    for page in pages:
        found = re.findall(
            r"distinv serve [^`\n]*--data shop [^`\n]*", (DOCS / page).read_text("utf-8")
        )
        assert found[0] == "distinv serve --cluster shop --data shop --web", page
