"""Definitions as they are written in the source.

Unlike introspection, the syntax tree has the docstrings of attributes, and is the same with every
version of Python and of attrs.
"""

import ast
import inspect
from collections.abc import Sequence
from functools import cache
from importlib import import_module
from itertools import pairwise
from typing import NamedTuple

Function = ast.FunctionDef | ast.AsyncFunctionDef


class Definition(NamedTuple):
    node: ast.stmt
    docstring: str


def definitions(body: Sequence[ast.stmt]) -> dict[str, Definition]:
    """Return the functions, classes, variables and attributes of `self` that a body defines."""
    found: dict[str, Definition] = {}
    for node, following in pairwise([*body, None]):
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                # A property's setter must not replace its getter.
                found.setdefault(node.name, Definition(node, ast.get_docstring(node) or ""))
            case (
                ast.AnnAssign(target=target) | ast.TypeAlias(target) | ast.Assign(targets=[target])
            ):
                found[ast.unparse(target)] = Definition(node, _string(following))
    return found


def _string(node: ast.stmt | None) -> str:
    match node:
        case ast.Expr(value=ast.Constant(value=str(text))):
            return inspect.cleandoc(text)
    return ""


@cache
def in_module(name: str) -> dict[str, Definition]:
    """Return a module's definitions, with the values of constants as defaults of parameters."""
    module = import_module(name)

    def resolved(default: ast.expr | None) -> ast.expr | None:
        value = vars(module).get(default.id) if isinstance(default, ast.Name) else None
        return ast.Constant(value) if type(value) in (int, float, str) else default

    tree = ast.parse(inspect.getsource(module))
    for node in ast.walk(tree):
        if isinstance(node, ast.arguments):
            node.defaults = list(map(resolved, node.defaults))
            node.kw_defaults = list(map(resolved, node.kw_defaults))
    return definitions(tree.body)


def in_class(kind: type) -> dict[str, Definition]:
    """Return the members that a class defines itself."""
    return definitions(in_module(kind.__module__)[kind.__name__].node.body)
