"""The key of a stock level, which servers, clients and the importer share."""

from typing import TypeAlias

LevelKey: TypeAlias = tuple[str, str]
"""The SKU and the location of a level, such as ("MUG", "main")."""
