"""The SKU that a row without one gets from its name, and the question about such rows."""

from hashlib import sha256
from typing import Any
from unicodedata import normalize

from msgspec import Struct
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Question

BY_NAME = answer(Message("identify the lines without a SKU by their names"), missing_skus="name")
LEAVE_OUT = answer(Message("leave out every line without a SKU"), missing_skus="skip")
_HASH_CHARS = 12


class RowName(Struct, frozen=True, gc=False):
    """The full name of a row's goods, such as `Shirt - S / Red`."""

    text: str
    product: str | None = None
    """The other system's id of the product. It tells apart two products with the same name."""
    variant: str | None = None
    bare_title: str | None = None
    """The name without a variant that was guessed. It finds an item that has no variants."""
    replaces_sku: bool = False
    """Whether the row has no SKU of its own, and has got one from this name."""
    parts: tuple[str, ...] = ()
    """The cells of the row's variant columns, without placeholders."""
    stem: str = ""
    """The code or title to which the role `variant` would append the `parts`, as in `TS-S-Red`."""

    @property
    def shop_id(self) -> str | None:
        """The id by which goods are known after their product is renamed, if the row has it."""
        if self.product is None:
            return None
        if self.variant:
            return sku_of_name(f"{self.product} - {self.variant}")
        return sku_of_name(self.product)


def sku_of_name(name: str) -> str:
    """Return the SKU that stands for a name. Stored items rely on it, so it must never change.

    A long name ends in a hash, because its variants may differ only in their last characters.
    """
    text = " ".join(normalize("NFC", name).split())
    if len(text) <= LIMITS.sku_chars:
        return text
    ending = "~" + sha256(text.encode(errors="replace")).hexdigest()[:_HASH_CHARS]
    return text[: LIMITS.sku_chars - len(ending)] + ending


def identify_by_name(values: dict[str, Any]) -> None:
    """Replace the SKU among a row's values with the one that its `row_name` stands for."""
    name = values["row_name"]
    values["row_name"] = replace(name, replaces_sku=True)
    values["sku"] = sku_of_name(name.text)
    values["name"] = name.text[: LIMITS.name_chars]


def ask_about_missing_skus(name: str | None, *, may_skip: bool) -> Question:
    """Ask what to do with the lines that have no SKU. `name` is that of one such line."""
    text = Message("the SKU is missing; enter it or delete the line")
    answers = []
    if name:
        text = Message("{name!r:.100} has no SKU", name=name)
        answers.append(BY_NAME)
    if may_skip:
        answers.append(LEAVE_OUT)
    return Question("missing_skus", "sku", text, tuple(answers))
