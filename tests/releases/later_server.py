"""A simulated future release of `distinv serve`: the current code with extended formats.

Every struct in outcomes, query results and the history gets an extra field. Every effect that is
allowed to have a new kind gets one, plus a subject of a new type if it had no subject. A
reservation with the reference "waiting" is reported in a new state.
"""

import ast
import runpy
import sys
from importlib.machinery import PathFinder, SourceFileLoader

from msgspec.structs import replace

GROWN = [f"distinv.inventory.protocol.{name}" for name in ("outcomes", "queries", "history")]
SUBJECT = "\nSubject: TypeAlias = "
NEW_SUBJECT = f"\nclass NewSubject(ArrayStruct, frozen=True, tag=99): pass{SUBJECT}NewSubject | "
NEW = 100
"""Offset that turns an existing kind or state into an unknown one."""


class GrowingLoader(SourceFileLoader):
    @classmethod
    def find_spec(cls, name, path, target=None):
        if name not in GROWN:
            return None
        spec = PathFinder.find_spec(name, path)
        spec.loader = cls(name, spec.origin)
        return spec

    def get_code(self, fullname):
        tree = ast.parse(self.get_source(fullname).replace(SUBJECT, NEW_SUBJECT))
        for node in tree.body:
            bases = map(ast.unparse, getattr(node, "bases", ()))
            if "ArrayStruct" in bases:
                node.body += ast.parse("new_field: int = 7").body
            if getattr(node, "name", "") == "without_empty_memo":  # The memo is no longer last.
                node.body = ast.parse("return value").body
            if getattr(node, "name", "") == "without_unused_figures":
                node.body = ast.parse("return levels").body
        return compile(tree, self.path, "exec")


def record_new_kinds() -> None:
    from distinv.inventory.apply.transaction import Transaction
    from distinv.inventory.protocol import history
    from distinv.inventory.protocol.history import Kind

    kept = {Kind.DELETE_ITEM, Kind.DELETE_LOCATION, Kind.KEY, *history.SIGNALS}
    for kind in set(Kind) - kept:
        history.KIND_NAMES[kind + NEW] = f"new_{kind.name.lower()}"
    history.DEFAULT_REASONS[Kind.SHIP + NEW] = "damaged"
    record = Transaction.record

    def record_as_new(transaction, *arguments, **keywords) -> None:
        record(transaction, *arguments, **keywords)
        kind, about, lines, item, location, subject = (*transaction.effects.pop(), None)[:6]
        if getattr(subject, "reference", "") == "waiting":
            subject = transaction.subjects[-1] = replace(subject, state=NEW)
        kind = kind if kind in kept else kind + NEW
        lines = [(*(*line, *[0] * 5)[:12], 7) for line in lines]  # The store omits trailing zeros.
        effect = kind, about, lines, item, location, subject or history.NewSubject()
        transaction.effects.append((*effect, (), None, False, 7))

    def annotate(transaction, recounts, is_return=None) -> None:
        transaction.effects[-1] = (*transaction.effects[-1][:6], recounts, is_return, False, 7)

    Transaction.record, Transaction.annotate = record_as_new, annotate


if __name__ == "__main__":
    sys.meta_path.insert(0, GrowingLoader)
    record_new_kinds()
    runpy.run_module("distinv", run_name="__main__")
