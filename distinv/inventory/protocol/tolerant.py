"""Forward-compatible decoding of messages from servers of a later release.

A later release may append fields to a struct or add members to an optional union. Normal decoding
rejects such additions, because the store must be strict. Clients use this module to ignore the
additions instead.
"""

from functools import cache
from typing import Any

import msgspec
from msgspec.inspect import StructType, Type, UnionType, VarTupleType, type_info


def decode_tolerantly(decoder: msgspec.msgpack.Decoder[Any], data: bytes) -> Any:
    """Decode `data`, ignoring unknown parts. Raises ValueError if the rest is invalid."""
    try:
        try:
            return decoder.decode(data)
        except msgspec.ValidationError:
            known = _known_part(msgspec.msgpack.decode(data), _type_of(decoder))
            return decoder.decode(msgspec.msgpack.encode(known))
    except (msgspec.MsgspecError, RecursionError, TypeError) as error:
        raise ValueError(str(error)) from error


@cache
def _type_of(decoder: msgspec.msgpack.Decoder[Any]) -> Type:
    return type_info(decoder.type)


def _known_part(value: Any, expected: Type) -> Any:
    """Strip unknown trailing fields from `value`, and replace unknown structs with None."""
    # Structs are encoded as arrays, so no other value can have unknown fields.
    if not isinstance(value, list) or not value:
        return value
    if isinstance(expected, VarTupleType):
        return [_known_part(each, expected.item_type) for each in value]
    choices = expected.types if isinstance(expected, UnionType) else (expected,)
    structs = [each for each in choices if isinstance(each, StructType)]
    for struct in structs:
        # A tagged struct has its tag as the first element. An untagged one is the only choice.
        if struct.tag in (None, value[0]):
            start = 0 if struct.tag is None else 1
            fields = zip(value[start:], struct.fields, strict=False)
            return value[:start] + [_known_part(each, field.type) for each, field in fields]
    # If a struct was expected but no tag matches, a later release has added it to the union.
    return None if structs else value
