"""The fuzz targets, with one module for each kind of input."""
