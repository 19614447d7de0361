"""Sphinx configuration. Build the manual with `sphinx-build -W -b html docs docs/_build`."""

from importlib.metadata import version as installed_version

project = "distinv"
author = "The distinv authors"
project_copyright = f"{author}, under the MIT license"
release = version = installed_version("distinv")

extensions = ["myst_parser"]
exclude_patterns = ["_build"]
html_theme = "furo"
html_title = f"distinv {release}"

myst_heading_anchors = 4  # Links to headings are checked too.
myst_enable_extensions = ["deflist"]

smartquotes_action = "qe"  # Leave the dashes of `--option` alone.
