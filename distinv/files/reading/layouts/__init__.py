"""Guess the layout of a file, or check a given layout against the file.

Start with `detection.open_table`. It has `heading_row` find the headings, and `columns` and
`roles_by_values` give each column its role. The result is a `guessed_table.GuessedTable`. While its
rows are read, `watched_table` passes them to `evidence`, which decides whether an ignored column
contradicts the suggestion. `draft` makes a suggestion for a person to correct. `given/`
reuses many of these rules for files that have a layout.

The code uses these words:

- A *layout* says how to read a file. A column's *role* is its meaning, such as the SKU or the
  quantity. An *ignored* column has no role.
- A *question* stops the import until the user answers it. A *doubt* is only named in the report,
  because it concerns names or barcodes, and cannot change a quantity.
- A heading's *subject* is a meaning that is recognized, although it is not a role. A *topic* is a
  looser hint.
- A *system* is a shop system whose export format `rows.systems` describes.
- A *place* is the name of a location in a heading, a title or a cell. A *title* is a text above the
  headings, and a *subheading* is one between the rows.

On a first reading, skip the `*_doubts` modules, each of which judges one kind of ignored column,
and the vocabularies in `statuses` and `topics`. `dated_sheets`, `downloads`, `order_numbers` and
`variants` handle special cases.
"""
