"""How the documentation is built: `sphinx-build -W -b html docs docs/_build`."""

from __future__ import annotations

import re
import sys
from importlib.metadata import version as installed_version
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent / "_ext"))

project = "distinv"
author = "The distinv authors"
release = version = installed_version("distinv")

extensions = ["myst_parser", "sphinx.ext.autodoc", "from_source"]
exclude_patterns = ["_build", "_ext"]
html_theme = "furo"
html_title = f"distinv {release}"

myst_heading_anchors = 4  # links to headings are checked like any other
myst_enable_extensions = ["deflist"]

smartquotes_action = "qe"  # no dashes: `--loss` is an option
default_role = "code"  # docstrings write `name` for code
autoclass_content = "both"  # what a constructor takes stands in its own docstring
autodoc_member_order = "bysource"
autodoc_typehints_format = "short"
python_use_unqualified_type_names = True
autodoc_type_aliases = {"InventoryClient": "distinv.InventoryClient"}  # there is a blocking one


def _readable_defaults(app, what, name, obj, options, signature, returns):
    """Shorten the defaults whose repr is no help: functions, settings and attrs factories."""
    if signature is None:
        return None
    signature = re.sub(r"<function (\w+)>", r"\1", signature)
    signature = re.sub(r"([A-Z]\w+)\(\w+=(?:[^()]|\([^()]*\))*\)", r"\1()", signature)
    return signature.replace("NOTHING", "..."), returns


def setup(app):
    app.connect("autodoc-process-signature", _readable_defaults)
