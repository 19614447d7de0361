"""`restore` and `recover` say what to do on the other machines."""

import json

import pytest

from distinv import InventoryStore
from distinv.cli.main import main


@pytest.mark.slow
def test_restore_and_recover_warn_against_repeating_them_elsewhere(tmp_path, capsys):
    backup = str(tmp_path / "shop.backup")
    with InventoryStore() as store:
        store.put_item("MUG")
        store.backup(backup)
    for command in ["restore", backup, "--cluster", "shop"], ["recover", "--force", "shop"]:
        assert main([*command, "--data", str(tmp_path / "node-1")]) == 0
        assert "Do not restore or recover on the other machines" in capsys.readouterr().out


@pytest.mark.slow
def test_restore_advises_emptying_other_machines_only_under_the_same_name(tmp_path, capsys):
    def advice(file, directory, *options):
        data = str(tmp_path / directory)
        assert main(["restore", str(tmp_path / file), "--data", data, *options]) == 0
        return capsys.readouterr().out.splitlines()[-1]

    with InventoryStore(tmp_path / "stock.db") as store:
        store.put_item("MUG")
    assert "empty" not in advice("stock.db", "first", "--cluster", "shop")
    assert main(["backup", str(tmp_path / "backup"), "--data", str(tmp_path / "first")]) == 0
    assert "empty" in advice("backup", "unnamed")
    assert "empty" in advice("backup", "named", "--cluster", "shop")
    assert "empty" not in advice("backup", "drill", "--cluster", "drill")


@pytest.mark.slow
def test_restore_and_recover_say_that_later_revocations_are_lost(tmp_path, capsys):
    def output(*command, data):
        assert main([*map(str, command), "--data", str(tmp_path / data)]) == 0
        return capsys.readouterr().out

    with InventoryStore(tmp_path / "stock.db") as store:
        store.put_item("MUG")
    from_store = output("restore", tmp_path / "stock.db", "--cluster", "shop", data="first")
    assert "Credentials" not in from_store

    backup = tmp_path / "backup"
    output("backup", backup, data="first")
    warning = "Credentials that were revoked after the backup work again"
    assert warning in output("restore", backup, data="second")
    assert warning in json.loads(output("restore", backup, "--json", data="third"))["caution"]
    assert "work again" in output("recover", "--force", "shop", data="first")


@pytest.mark.slow
def test_restore_and_recover_name_the_old_directories_of_this_machine(tmp_path, capsys):
    def output(*command, data):
        assert main([*map(str, command), "--data", str(tmp_path / data)]) == 0
        return capsys.readouterr().out

    with InventoryStore(tmp_path / "stock.db") as store:
        store.put_item("MUG")
    restore = "restore", tmp_path / "stock.db", "--cluster"
    old = f"still has data of cluster 'shop' in {tmp_path / 'first'}. "
    assert "still has data" not in output(*restore, "shop", data="first")
    assert "still has data" not in output(*restore, "drill", data="drill")
    assert old in output(*restore, "shop", data="second")
    assert old in output("recover", "--force", "shop", data="second")
    (tmp_path / "first").rename(tmp_path / "first.old")
    printed = json.loads(output(*restore, "shop", "--json", data="third"))
    assert printed["old_directories"] == [str(tmp_path / "second")]
