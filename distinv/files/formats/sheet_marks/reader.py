"""Find what calamine does not report about a sheet, by reading the workbook's own records.

Calamine returns an error, an uncalculated formula and the covered part of a merged cell as empty
cells. This package runs in the loader's process, within its limits.
"""

import posixpath
from collections.abc import Callable, Sequence
from typing import IO
from zipfile import ZipFile

from distinv.files.formats.sheet_marks import ods, xls, xlsb, xlsx
from distinv.files.formats.sheet_marks.marks import Marks
from distinv.files.formats.sheet_marks.markup import elements


def marks_reader(file: IO[bytes], sheets: Sequence[str]) -> Callable[[str], Marks]:
    """Detect a workbook's format, and return a function that finds the marks of a sheet by name.

    `sheets` lists all names in file order.
    """
    file.seek(0)
    is_zip = file.read(2) == b"PK"
    if not is_zip:
        file.seek(0)
        stream = xls.workbook_stream(file.read())
        offsets = dict(zip(sheets, xls.sheet_offsets(stream)))
        padded = xls.padded_styles(stream)
        return lambda name: xls.sheet_marks(stream, offsets[name], padded)
    archive = _Archive(file)
    if archive.has("content.xml"):
        marks = ods.marks_by_sheet(archive.read("content.xml"))
        return lambda name: marks[name]
    return _excel_reader(archive)


def _excel_reader(archive: _Archive) -> Callable[[str], Marks]:
    """Return the `marks_reader` for xlsx or xlsb.

    In both, the workbook part gives each sheet a relationship id, which leads to the sheet's part.
    """
    book_path = archive.workbook_path()
    paths = archive.related_paths(book_path)
    book = archive.read(book_path)
    is_binary = book_path.endswith(".bin")
    relationships = xlsb.relationships(book) if is_binary else xlsx.relationships(book)
    is_stale = not is_binary and xlsx.needs_recalculation(book)
    styles_path = posixpath.join(
        posixpath.dirname(book_path), "styles.bin" if is_binary else "styles.xml"
    )
    padded = {}
    if archive.has(styles_path):
        styles = archive.read(styles_path)
        padded = xlsb.padded_styles(styles) if is_binary else xlsx.padded_styles(styles)

    def marks_of(name: str) -> Marks:
        sheet = archive.read(paths[relationships[name]])
        if is_binary:
            return xlsb.sheet_marks(sheet, padded)
        return xlsx.sheet_marks(sheet, padded, is_stale=is_stale)

    return marks_of


class _Archive:
    """The parts of a zipped workbook."""

    def __init__(self, file: IO[bytes]) -> None:
        self._zip = ZipFile(file)
        # Some programs write the names of parts with backslashes or in another case.
        self._names = {name.replace("\\", "/").lower(): name for name in self._zip.namelist()}

    def has(self, path: str) -> bool:
        return path.lower() in self._names

    def read(self, path: str) -> bytes:
        return self._zip.read(self._names[path.lower()])

    def workbook_path(self) -> str:
        """Return the path of the part that lists the sheets. Few programs use an unusual one."""
        for usual in ("xl/workbook.xml", "xl/workbook.bin"):
            if self.has(usual):
                return usual
        links = elements(self.read("_rels/.rels"), "Relationship")
        main = next(link for link in links if link["Type"].endswith("/officeDocument"))
        return main["Target"].lstrip("/")

    def related_paths(self, part: str) -> dict[str, str]:
        """Return the paths of the parts to which `part` refers, by relationship id."""
        folder, name = posixpath.split(part)
        links = self.read(posixpath.join(folder, "_rels", f"{name}.rels"))
        paths = {}
        for link in elements(links, "Relationship"):
            absolute = posixpath.normpath(posixpath.join("/", folder, link["Target"]))
            path = absolute.removeprefix("/")
            if not self.has(path):  # Some programs repeat the folder in a relative target.
                path = path.removeprefix(f"{folder}/")
            paths[link["Id"]] = path
        return paths
