"""Generate a module's mutants with mutmut's operators, and apply one to the running process.

mutmut's own runner skips functions with decorators such as `@applies`, and selects tests by
function instead of by line.
"""

import difflib
import gc
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from types import CodeType, FunctionType

import libcst as cst
from libcst import matchers
from libcst.metadata import CodeRange, MetadataWrapper, PositionProvider
from mutmut.mutation.mutators import mutation_operators

_SKIPPED = (cst.Annotation, cst.Assert, cst.BaseString)


@dataclass(frozen=True)
class Mutant:
    path: Path
    definition: cst.FunctionDef
    span: CodeRange
    """The position of `definition`, with its decorators."""
    original: cst.CSTNode
    replacement: cst.CSTNode
    function: FunctionType
    lines: range
    """The lines from the start of the enclosing statement to the end of the change."""

    def diff(self) -> str:
        before = _text(self.definition).splitlines(keepends=True)
        after = self._mutated_text().splitlines(keepends=True)
        lines = difflib.unified_diff(before, after, n=0)
        return "".join(line for line in lines if not line.startswith(("---", "+++", "@@")))

    def _mutated_text(self) -> str:
        return _text(self.definition.deep_replace(self.original, self.replacement))

    def apply(self) -> None:
        """Replace the function's code, which also reaches registries and imported names."""
        lines = self.path.read_text("utf-8").splitlines(keepends=True)
        text = textwrap.indent(self._mutated_text(), " " * self.span.start.column)
        lines[self.span.start.line - 1 : self.span.end.line] = [text]
        module = compile("".join(lines), str(self.path), "exec")
        line = self.function.__code__.co_firstlineno
        mutated = next(code for code in _nested_code(module) if code.co_firstlineno == line)
        self.function.__code__ = mutated


def mutants_of(path: Path) -> Iterator[Mutant]:
    """Yield the mutants of a module, which must have been imported."""
    loaded = _functions_by_line(path)
    wrapper = MetadataWrapper(cst.parse_module(path.read_text("utf-8")))
    positions = wrapper.resolve(PositionProvider)
    for function in _outer_functions(wrapper.module):
        start = function.decorators[0] if function.decorators else function
        span = CodeRange(positions[start].start, positions[function].end)
        target = loaded[span.start.line]
        for node, statement in _walk(function.body, function):
            for replacement in _replacements(node):
                lines = range(positions[statement].start.line, positions[node].end.line + 1)
                yield Mutant(path, function, span, node, replacement, target, lines)


def _text(definition: cst.FunctionDef) -> str:
    return cst.Module([definition.with_changes(leading_lines=[])]).code


def _functions_by_line(path: Path) -> dict[int, FunctionType]:
    gc.unfreeze()  # conftest.py hides everything that was imported.
    functions = [each for each in gc.get_objects() if type(each) is FunctionType]
    gc.freeze()
    return {
        function.__code__.co_firstlineno: function
        for function in functions
        if function.__code__.co_filename == str(path)
    }


def _replacements(node: cst.CSTNode) -> Iterator[cst.CSTNode]:
    for node_type, _, operator in mutation_operators:
        if isinstance(node, node_type):
            yield from operator(node)
    # A forgotten condition or call is a typical bug in these modules.
    if isinstance(node, cst.BooleanOperation):
        for operand in node.right, node.left:
            yield operand.with_changes(lpar=[cst.LeftParen()], rpar=[cst.RightParen()])
    if matchers.matches(node, matchers.Expr(matchers.Call())):
        if matchers.findall(node, matchers.Name("super")):
            yield cst.Expr(cst.Name("super"))  # The function must keep its `__class__` cell.
        else:
            yield cst.Pass()


def _outer_functions(node: cst.CSTNode) -> Iterator[cst.FunctionDef]:
    for child in node.children:
        if isinstance(child, cst.FunctionDef):
            yield child
        else:
            yield from _outer_functions(child)


def _walk(node: cst.CSTNode, statement: cst.CSTNode) -> Iterator[tuple[cst.CSTNode, cst.CSTNode]]:
    """Yield each node with its innermost statement."""
    if isinstance(node, _SKIPPED):
        return
    if isinstance(node, cst.BaseStatement):
        statement = node
    yield node, statement
    for child in node.children:
        yield from _walk(child, statement)


def _nested_code(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested_code(constant)
