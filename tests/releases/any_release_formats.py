"""A script for any release on the path, which prints its wire formats, one type per line.

A format maps the name of a type to its members: a union's structs by tag, or a struct's fields.
"""

import json
from importlib import import_module
from pathlib import Path

import msgspec
from msgspec import inspect

import distinv
from distinv.entry import EntryKind
from distinv.wire import batch, messages


def formats() -> dict:
    package = Path(distinv.__file__).parent
    is_first = not (package / "inventory/protocol").exists()
    inventory = "distinv.inventory" if is_first else "distinv.inventory.protocol"
    commands, queries, outcomes, history = (
        import_module(f"{inventory}.{name}")
        for name in ("commands", "queries", "outcomes", "history")
    )
    has_results = (package / "inventory/protocol/query_results.py").exists()
    results = import_module(f"{inventory}.query_results") if has_results else queries
    roots = {
        "commands": commands.Command,
        "operations": commands.Operation,
        "log commands": batch.LogCommand,
        "messages": messages.Message,
        "queries": queries.Query,
        "query results": getattr(results, "QueryResult", None) or results.Answer,
        "outcomes": getattr(outcomes, "Recorded", outcomes.Outcome),
        "effects": history.Effect,
    }
    if not is_first:
        records = import_module("distinv.sharedlog.records")
        roots |= {"log headers": records.Header, "log records": records.Envelope}
    found: dict = {"entry kinds": [int(kind) for kind in EntryKind]}
    for name, root in roots.items():
        found[name] = describe(inspect.type_info(root), found)
    return json.loads(json.dumps(found))


def describe(kind: object, found: dict) -> object:
    """Return a type as JSON data. A struct is added to `found`, and referred to as "@name"."""
    if isinstance(kind, tuple):
        return [describe(each, found) for each in kind]
    if isinstance(kind, inspect.StructType | inspect.NamedTupleType | inspect.DataclassType):
        name = f"@{kind.cls.__module__.rpartition('.')[2]}.{kind.cls.__name__}"
        assert getattr(kind, "array_like", True), f"{name} must be encoded as an array"
        found[name] = [
            [each.name, describe(each.type, found), default_of(each)] for each in kind.fields
        ]
        return name if getattr(kind, "tag", None) is None else {f"tag {kind.tag}": name}
    if isinstance(kind, inspect.UnionType):
        members = {}
        for each in kind.types:
            member = describe(each, found)
            members |= member if getattr(each, "tag", None) else {label_of(each): member}
        return members
    if isinstance(kind, inspect.EnumType):
        return {f"value {each.value}": "" for each in kind.cls}
    if isinstance(kind, inspect.Type):
        parts = {k: v for k, v in msgspec.structs.asdict(kind).items() if v is not None}
        bounds = [f"{key}={value}" for key, value in parts.items() if isinstance(value, int)]
        inner = [describe(each, found) for each in parts.values() if not isinstance(each, int)]
        label = " ".join([label_of(kind), *bounds]).replace(str(2**63 - 1), "max")
        return [label, *inner] if inner else label
    return kind


def label_of(kind: inspect.Type) -> str:
    return type(kind).__name__.removesuffix("Type").lower()


def default_of(field: inspect.Field) -> object:
    if field.required:
        return "required"
    value = field.default_factory() if field.default is msgspec.NODEFAULT else field.default
    # A struct's own fields are described with their defaults.
    return "struct" if isinstance(value, msgspec.Struct) else msgspec.to_builtins(value)


if __name__ == "__main__":
    lines = [f"{json.dumps(name)}: {json.dumps(each)}" for name, each in sorted(formats().items())]
    print("{\n" + ",\n".join(lines) + "\n}")
