"""Serializers keep the fields of subclasses. They run in a subprocess, because orjson can crash."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = Path(__file__).parents[1] / "support" / "inventory" / "serializing.py"

LINE = {"sku": "MUG", "quantity": 2, "location": None}
WITHOUT_PRICE = {"Line", "WithMethod", "WithEmptySlots", "WithUnsetField"}

NATIVE = "Line", "WithEmptySlots", "WithField", "BelowMethod", "Dataclass", "DataclassWithoutSlots"
WITH_MIXIN = "WithMixin", "BelowMixin", "WithMixinAndSlots", "DataclassWithMixin"
LIKE_DATACLASSES = (*NATIVE, *WITH_MIXIN, "WithMethod", "WithoutSlots", "BelowDataclass")
ONLY_ATTRS = (
    "WithConverter",
    "WithConverterWithoutSlots",
    "WithConverterAndEmptySlots",
    "WithMixinAndConverter",
    "WithAlias",
    "WithoutType",
)
SUPPORTED = {
    "orjson": NATIVE,
    "orjson+to_json": (*LIKE_DATACLASSES, *ONLY_ATTRS, "BelowConverter"),
    "orjson+msgspec": (*LIKE_DATACLASSES, *ONLY_ATTRS, "WithUnsetField"),
    "json+to_json": (*LIKE_DATACLASSES, *ONLY_ATTRS, "BelowConverter"),
    "msgspec": (*LIKE_DATACLASSES, *ONLY_ATTRS, "WithUnsetField"),
    "cattrs": (*LIKE_DATACLASSES, *ONLY_ATTRS, "BelowConverter"),
    "pydantic": LIKE_DATACLASSES,
    "asdict": LIKE_DATACLASSES,
}


@pytest.mark.slow
@pytest.mark.parametrize("serializer", SUPPORTED)
def test_serializer_keeps_the_fields_of_subclasses(serializer):
    pytest.importorskip("cattrs")
    pytest.importorskip("orjson")
    names = SUPPORTED[serializer]
    output = subprocess.check_output([sys.executable, "-P", PROGRAM, serializer, *names])
    expected = {name: LINE if name in WITHOUT_PRICE else LINE | {"price": 5} for name in names}
    assert json.loads(output) == expected
