"""A lazy export reports why its module failed to load."""

import pytest

from distinv._util.lazy_exports import export_lazily


def test_export_lazily_does_not_disguise_a_bug_as_a_missing_name(tmp_path, monkeypatch):
    (tmp_path / "broken_module.py").write_text("Store = int.WRITE_OFF")
    monkeypatch.syspath_prepend(tmp_path)
    namespace = {"__name__": "package"}
    export_lazily(namespace, {"broken_module": "Store"})
    with pytest.raises(ImportError, match="WRITE_OFF"):
        namespace["__getattr__"]("Store")
