"""Import and export of CSV, JSON and spreadsheet files.

Each of these parts imports only the earlier ones:

- `formats/` turns bytes into cells, and cells into bytes.
- `reading/` turns cells into rows. Like `formats/`, it knows nothing of the inventory.
- `booking/` compares the rows with the inventory, and books them.
- `export/` writes the inventory to a file.

`import_export.py` takes a file through the parts, and is the best place to start reading. The other
modules here come before all parts. They hold the questions, the words, and the options as text.
"""
