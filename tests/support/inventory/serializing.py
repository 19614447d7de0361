"""A program that prints the JSON that a serializer gives for each named subclass of `Line`."""

import dataclasses
import json
import sys

import attrs
import cattrs
import msgspec
import orjson
import pydantic_core

from distinv import Line, to_json


class WithMethod(Line):
    def label(self):
        return self.sku


class WithEmptySlots(Line):
    __slots__ = ()


@attrs.frozen
class WithField(Line):
    price: int = 5


@attrs.frozen(slots=False)
class WithoutSlots(Line):
    price: int = 5


@attrs.frozen
class WithConverter(Line):
    price: int = attrs.field(default="5", converter=int)


@attrs.frozen(slots=False)
class WithConverterWithoutSlots(Line):
    price: int = attrs.field(default="5", converter=int)


@attrs.frozen
class WithAlias(Line):
    price: int = attrs.field(default=5, alias="cost")


@attrs.frozen
class WithoutType(Line):
    price = attrs.field(default=5)


@attrs.frozen
class BelowMethod(WithMethod):
    price: int = 5


class BelowConverter(WithConverter):
    pass


@dataclasses.dataclass(frozen=True, slots=True)
class Dataclass(Line):
    price: int = 5


class BelowDataclass(Dataclass):
    pass


@dataclasses.dataclass(frozen=True)
class DataclassWithoutSlots(Line):
    price: int = 5


@dataclasses.dataclass(frozen=True)
class Mixin:
    pass


@attrs.frozen(slots=False)
class WithMixin(Mixin, Line):
    price: int = 5


class BelowMixin(WithMixin):
    pass


@attrs.frozen
class WithMixinAndSlots(Mixin, Line):
    price: int = 5


@attrs.frozen
class WithMixinAndConverter(Mixin, Line):
    price: int = attrs.field(default="5", converter=int)


@dataclasses.dataclass(frozen=True, slots=True)
class DataclassWithMixin(Mixin, Line):
    price: int = 5


@attrs.frozen
class WithConverterAndEmptySlots(Line):
    __slots__ = ()
    price: int = attrs.field(default="5", converter=int)


@attrs.frozen
class WithUnsetField(Line):
    price: int = attrs.field(init=False)


SERIALIZERS = {
    "orjson": orjson.dumps,
    "orjson+to_json": lambda line: orjson.dumps(line, default=to_json),
    "orjson+msgspec": lambda line: orjson.dumps(line, default=msgspec.to_builtins),
    "json+to_json": lambda line: json.dumps(line, default=to_json),
    "msgspec": msgspec.json.encode,
    "cattrs": lambda line: json.dumps(cattrs.unstructure(line)),
    "pydantic": pydantic_core.to_json,
    "asdict": lambda line: json.dumps(dataclasses.asdict(line)),
}

if __name__ == "__main__":
    serializer, *names = sys.argv[1:]
    serialize = SERIALIZERS[serializer]
    lines = {name: globals()[name]("MUG", 2) for name in names}
    print(json.dumps({name: json.loads(serialize(line)) for name, line in lines.items()}))
