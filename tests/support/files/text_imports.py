"""Import text into a store, through a file."""

from pathlib import Path
from typing import Any

from distinv import ImportReport, InventoryStore
from support.files.reports import report_of


def write_lines(folder: Path, *lines: str) -> Path:
    path = folder / "file.csv"
    path.write_text("\n".join(lines) + "\n", "utf-8")
    return path


class TextImporter:
    """Writes each text to `path` and imports it. `defaults` are options of `import_file`."""

    def __init__(self, store: InventoryStore, path: Path, **defaults: Any) -> None:
        self.store = store
        self.path = path
        self.folder = path.parent
        self._defaults = defaults

    def run(self, data: str | bytes, kind: str | None = None, **options: Any) -> ImportReport:
        self.path.write_bytes(data.encode() if isinstance(data, str) else data)
        if kind is not None:
            options["kind"] = kind
        return report_of(self.store.import_file, self.path, **self._defaults | options)

    def load(self, kind: str, *rows: str, **options: Any) -> ImportReport:
        return self.run("\n".join(rows), kind, **options)

    def on_hand(self, *skus: str) -> list[int]:
        return [level.on_hand for level in self.store.levels(skus)]

    @property
    def stock(self) -> dict[str, int]:
        """The nonzero quantities on hand, by SKU at `main` and by `SKU@location` elsewhere."""
        return {
            f"{level.sku}@{level.location}".removesuffix("@main"): level.on_hand
            for level in self.store.iter_levels()
            if level.on_hand
        }
