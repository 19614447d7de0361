"""The generated methods are current, and editors can read them."""

import ast
import inspect
from pkgutil import resolve_name

import pytest
from generate_methods import PACKAGE, generate


@pytest.mark.slow
def test_generated_methods_are_current() -> None:
    for path, text in generate().items():
        wanted, found = (ast.parse(each).body[-1] for each in (text, path.read_text("utf-8")))
        is_current = ast.dump(wanted) == ast.dump(found)
        assert is_current, f"{path.name} is outdated; run `python tools/generate_methods.py`"


@pytest.mark.parametrize("path", ["distinv:InventoryClient", "distinv.sync:InventoryClient"])
@pytest.mark.slow
def test_jedi_shows_the_parameters_and_docstring_of_every_method(path: str) -> None:
    jedi = pytest.importorskip("jedi")
    methods = {
        name: method
        for name, method in inspect.getmembers(resolve_name(path), inspect.isfunction)
        if not name.startswith("_") and ":meta private:" not in method.__doc__
    }
    start = "from {} import {} as Client; client = Client()".format(*path.split(":"))
    script = jedi.Script(
        "\n".join([start, *(f"client.{name}()" for name in methods)]),
        project=jedi.Project(PACKAGE.parent),
        environment=jedi.InterpreterEnvironment(),
    )
    for line, (name, method) in enumerate(methods.items(), 2):
        expected = [*inspect.signature(method).parameters][1:]
        (shown,) = script.get_signatures(line, len(f"client.{name}("))
        assert [each.name for each in shown.params] == expected, name
        assert shown.docstring(raw=True) == inspect.getdoc(method), name
