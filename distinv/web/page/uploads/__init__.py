"""The view Files: importing a file, undoing an import, and the stock file for a web shop.

Start with `upload_views.py`. The rules of an import are in `distinv.files`.
"""
