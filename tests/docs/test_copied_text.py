"""Text that the manual copies from the source must stay equal to the original."""

import ast
import inspect
from collections.abc import Iterable
from importlib import import_module

import pytest
from documents import DOCS, ROOT, documented_blocks, links

from distinv.sharedlog import relay


def test_shared_log_page_links_to_the_relay_rules() -> None:
    assert "\n1. " in (relay.__doc__ or "")
    assert "(../../distinv/sharedlog/relay.py)" in (DOCS / "run/shared-logs.md").read_text("utf-8")


def test_http_page_links_to_the_nginx_configuration() -> None:
    assert (ROOT / "examples/deploy/nginx.conf", "") in links(DOCS / "use/http.md")


def test_verification_page_shows_a_transcript() -> None:
    transcript = (ROOT / "tests/transcripts/matching-entries.txt").read_text("utf-8")
    section = (DOCS / "extend/contributing.md").read_text("utf-8").split("### Transcripts")[1]
    excerpt = section.split("```text\n")[1].split("```")[0]
    assert excerpt.startswith("> ")
    assert excerpt in transcript


# --- plugin interfaces ----------------------------------------------------------------------------

INTERFACE_MODULES = (
    "distinv.election.api",
    "distinv.multicast.api",
    "distinv.discovery.api",
    "distinv.transport.api",
    "distinv.storage.api",
    "distinv.sharedlog.api",
    "distinv.plugins.observer",
    "distinv.runtime.observers",
)
NOT_FOR_PLUGINS = {"LOGGER", "ObserverGroup", "OnlyLinks", "Scrubbed"}
VALUE_BASES = {"msgspec.Struct", "_Value"}


def signature(node: ast.stmt) -> str:
    """Return a definition without docstrings, method bodies and serialization details."""
    if isinstance(node, ast.ClassDef):
        bases = [base for base in map(ast.unparse, node.bases) if base not in VALUE_BASES]
        members = [signature(each) for each in node.body if not isinstance(each, ast.Expr)]
        return "\n    ".join([f"class {node.name}({', '.join(bases)}):", *members])
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        node.body = []
    return ast.unparse(node).removesuffix(" = field(repr=False)")


def signatures(nodes: Iterable[ast.stmt]) -> dict[str, str]:
    """Return the signatures of the public classes, aliases and constants, by name."""
    found = {}
    for node in nodes:
        match node:
            case (
                ast.ClassDef(name=name)
                | ast.AnnAssign(target=ast.Name(id=name))
                | ast.Assign(targets=[ast.Name(id=name)])
            ) if not name.startswith("_") and name not in NOT_FOR_PLUGINS:
                found[name] = signature(node)
    return found


@pytest.mark.parametrize("name", INTERFACE_MODULES)
def test_plugins_page_shows_the_same_signatures_as_the_source_code(name: str) -> None:
    module = import_module(name)
    # The module may re-export classes that are defined elsewhere.
    exported = [vars(module).get(each) for each in vars(module).get("__all__", ())]
    source = "\n".join(map(inspect.getsource, [module, *filter(inspect.isclass, exported)]))
    page = "\n".join(
        block.text for block in documented_blocks("interface") if block.mark == f"interface {name}"
    )
    assert page
    assert signatures(ast.parse(page).body) == signatures(ast.parse(source).body)
