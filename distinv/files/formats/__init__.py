"""Turn the bytes of a file into cells, and cells into bytes. No column has a meaning yet.

- `encodings`, `cells`, `json_cells` and `workbook` parse a file, and `writing` writes one.
- `cell_formats`, `date_spellings` and `barcode_cells` read the numbers, dates and codes in a cell.
- `export_columns` has the headings of distinv's own exports.
"""
