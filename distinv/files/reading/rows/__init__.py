"""Turn cells into rows of named values, as a layout says, and give each row its time.

Start with `table.Table`, the opened file. It has `row_reader` name the cells of a line by the roles
in `columns`, and then applies `skip_rules` and `corrections`. `import_rows` parses the resulting
`Row` into an `ImportRow`. `known_headings` and `systems` describe the columns of common exports.

`date_columns` finds the columns of dates, and `date_headings` says what they mean. `dating` then
gives each row a span; see `spans`. The table keeps the results in its `dates.Dates`.
"""
