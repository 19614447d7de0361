"""Turn a web shop's own stock export into a file that gives the web shop distinv's figures.

`shop_export` reads the export and writes the result, and `comparison` chooses the new figures. The
result has only the rows that change, because a row that is merely out of date would put the units
that were sold since the export back on sale. Only the live page uses these two.
"""
