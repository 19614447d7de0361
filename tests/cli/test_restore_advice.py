"""`restore` and `recover` say what to do on the other machines."""

from __future__ import annotations

from distinv import InventoryStore
from distinv.cli.main import main


def test_restore_and_recover_warn_against_repeating_them_elsewhere(tmp_path, capsys):
    backup = str(tmp_path / "shop.backup")
    with InventoryStore() as store:
        store.put_item("MUG")
        store.backup(backup)
    for command in ["restore", backup, "--cluster", "shop"], ["recover", "--force", "shop"]:
        assert main([*command, "--data", str(tmp_path / "node-1")]) == 0
        assert "Do not restore or recover on the other machines" in capsys.readouterr().out
