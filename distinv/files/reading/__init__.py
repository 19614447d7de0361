"""Find out what the cells of a file mean, without querying the inventory.

- `rows/` turns cells into rows of named values, as a layout says.
- `layouts/` guesses that layout, or checks a given one against the file.
- `saved/` lets a person confirm a layout, and finds it again for later files.

From the inventory, these folders get only plain values, such as the names of the locations.
"""
