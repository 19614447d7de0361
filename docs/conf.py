"""Sphinx configuration. Build the manual with `sphinx-build -W -b html docs docs/_build`."""

from __future__ import annotations

import re
import sys
from importlib.metadata import version as installed_version
from pathlib import Path

from sphinx.ext.napoleon import Config, GoogleDocstring

sys.path.insert(0, str(Path(__file__).parent / "_ext"))

project = "distinv"
author = "The distinv authors"
release = version = installed_version("distinv")

extensions = ["myst_parser", "sphinx.ext.autodoc", "from_source"]
exclude_patterns = ["_build", "_ext"]
html_theme = "furo"
html_title = f"distinv {release}"

myst_heading_anchors = 4  # Links to headings are checked too.
myst_enable_extensions = ["deflist"]

smartquotes_action = "qe"  # Leave the dashes of `--option` alone.
default_role = "code"  # Docstrings use single backticks for code.
autoclass_content = "both"  # Some classes document their arguments in `__init__`.
autodoc_member_order = "bysource"
autodoc_typehints_format = "short"
python_use_unqualified_type_names = True
autodoc_type_aliases = {"InventoryClient": "distinv.InventoryClient"}  # Not the blocking one.


def _readable_defaults(app, what, name, obj, options, signature, returns):
    """Shorten defaults with an unhelpful repr: functions, settings and attrs factories."""
    if signature is None:
        return None
    signature = re.sub(r"<function (\w+)>", r"\1", signature)
    signature = re.sub(r"([A-Z]\w+)\(\w+=(?:[^()]|\([^()]*\))*\)", r"\1()", signature)
    # The common options are documented once, instead of with every method.
    for first, kind in ("reason", "CommandOptions"), ("read", "ReadOptions"):
        options = f"**options: ~typing.Unpack[~distinv.{kind}]"
        signature = re.sub(rf"(\*, )?\b{first}: .*NoOptions\]", options, signature)
    return signature.replace("NOTHING", "..."), returns


def _google_style(app, what, name, obj, options, lines):
    """Convert `Args:` and similar sections.

    The napoleon extension would also read the text before an attribute's first colon as its type.
    """
    if what not in ("attribute", "data", "property"):
        lines[:] = [re.sub(r"(\w+, )+timeout:", "**options:", line) for line in lines]
        config = Config(napoleon_use_rtype=False, napoleon_use_ivar=True)
        lines[:] = GoogleDocstring(lines, config, app, what, name, obj).lines()


def setup(app):
    app.connect("autodoc-process-docstring", _google_style)
    app.connect("autodoc-process-signature", _readable_defaults)
