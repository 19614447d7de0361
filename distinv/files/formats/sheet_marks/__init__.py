"""Errors, merged cells and hidden rows of a workbook, with one module for each file format."""
