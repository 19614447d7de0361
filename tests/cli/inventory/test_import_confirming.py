"""`distinv import` confirms a layout at a terminal, saves it, and never prompts elsewhere."""

import os
import pty
import re
import subprocess
import sys
from contextlib import suppress

import pytest
from support.cli.command_line import stocked

WITHOUT_WAIT = """
import runpy, distinv.cli.files.confirming
distinv.cli.files.confirming.ATTENDANCE_S = 0
runpy.run_module("distinv", run_name="__main__")
"""
FOREIGN = "Tuote;Erä;Toimipiste;Jäljellä;Huom\n"


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    return tmp_path / "stock.csv"


@pytest.fixture
def unattended(shop, file):
    return lambda *options: shop("import", str(file), "--kind", "set", *options)


@pytest.fixture
def at_terminal(one_server, file):
    """Return a function that imports the file, types lines and then Ctrl+D."""

    def run(*lines, end="\x04", kind="set", options=(), undo=None):
        ours, theirs = pty.openpty()
        os.write(ours, "\n".join([*lines, end]).encode())
        subject = ["--undo", undo] if undo else [file, "--kind", kind]
        command = [sys.executable, "-c", WITHOUT_WAIT, "import", *subject, *options]
        with subprocess.Popen(
            [*command, *one_server.client_arguments], stdin=theirs, stdout=theirs, stderr=theirs
        ) as process:
            os.close(theirs)
            shown = b""
            with suppress(OSError):
                while part := os.read(ours, 4096):
                    shown += part
        os.close(ours)
        return process.returncode, shown.decode()

    return run


def on_hand(shop, sku, location="main"):
    return shop("level", sku, "--location", location, "--json").json["on_hand"]


@pytest.mark.slow
def test_foreign_file_with_lots_and_branches_is_confirmed_once(shop, file, at_terminal, unattended):
    file.write_text(FOREIGN + "tee;L1;Oulu;400;[b]\x1b[5m\ntee;L2;Oulu;1.000;\ntee;L1;Turku;2;\n")
    roles = "1=sku", "2=batch", "2=lot", "3=location", "4=on_hand"
    status, shown = at_terminal("y", *roles, "a1", "a1", "y")
    assert status == 0, shown
    for text in "Oulu | Turku", "[b]\ufffd[5m", "Choose one of these roles", "1400", "total units":
        assert text in shown
    assert [on_hand(shop, "tee", at) for at in ("Oulu", "Turku")] == [1400, 2]
    file.write_text(FOREIGN + "tee;L1;Oulu;3;\ntee;L3;Oulu;2.000;\n")
    assert (at_terminal("a1", "y")[0], on_hand(shop, "tee", "Oulu")) == (0, 2003)
    file.write_text(FOREIGN + "tee;L1;Oulu;7;\n")
    assert (
        unattended("--no-guess", "--occurred-at", "now").status,
        on_hand(shop, "tee", "Oulu"),
    ) == (0, 7)


@pytest.mark.slow
def test_unconfirmed_layout_is_neither_booked_nor_saved(shop, file, at_terminal, unattended):
    file.write_text("Code,Stock\nkahvi,4\n")
    assert (at_terminal()[0], unattended("--no-guess").status) == (2, 2)
    assert shop("level", "kahvi").status != 0
    assert unattended().err.count("guessed the roles") == 1
    assert on_hand(shop, "kahvi") == 4


@pytest.mark.slow
def test_chosen_location_is_not_assumed_for_the_next_file(shop, file, at_terminal, unattended):
    file.write_text("Code,Stock\nsuola,4\n")
    assert at_terminal("location=Vaasa", "time=soon", "time=2026-01-31 08:00", "y")[0] == 0
    file.write_text("Code,Stock\nsuola,6\n")
    assert (unattended().status, on_hand(shop, "suola", "Vaasa")) == (2, 4)
    (layout,) = file.parent.rglob("*.toml")
    ran = unattended("--layout", str(layout), "--occurred-at", "now")
    assert (ran.status, on_hand(shop, "suola", "Vaasa")) == (0, 6)


def test_question_about_the_encoding_is_answered_once(shop, file, unattended):
    file.write_text("sku,on_hand\nСиняя кружка,4\n", "cp1251")
    assert (asked := unattended("--remember", "erp", "--dry-run", "--json")).status != 0
    assert "--encoding cp1251" in str(asked.json)
    assert unattended("--remember", "erp", "--encoding", "cp1251").status == 0
    file.write_text("sku,on_hand\nЯн,5\n", "cp1251")
    assert unattended("--remember", "erp").status == 0
    assert (on_hand(shop, "Синяя кружка"), on_hand(shop, "Ян")) == (4, 5)


def test_remember_keeps_the_encoding_and_the_decimal_mark(shop, file, unattended):
    first = "--encoding", "koi8-r", "--decimal", ",", "--map", "Что=sku", "--map", "Есть=on_hand"
    for thousands, options in (1, first), (2, ()):
        file.write_text(f"Что;Есть\nсахар;{thousands}.000\n", "koi8-r")
        assert unattended("--remember", "a/b", *options).status == 0
        assert on_hand(shop, "сахар") == thousands * 1000


@pytest.mark.slow
def test_mapping_of_an_earlier_release_still_allows_new_columns(shop, file, unattended):
    (folder := file.parent / "distinv").mkdir()
    (folder / "columns.json").write_text('{"erp": {"Ding": "sku", "Zahl": "on_hand"}}')
    for units, text in enumerate(["Ding,Zahl\nriisi,1\n", "Ding,Zahl,Price\nriisi,2,3.50\n"], 1):
        file.write_text(text)
        assert (unattended("--remember", "erp").status, on_hand(shop, "riisi")) == (0, units)


@pytest.mark.slow
def test_terminal_without_a_person_runs_unattended(shop, file, at_terminal):
    file.write_text("Code,Stock\nhunaja,4\n")
    status, shown = at_terminal(end="")
    assert (status, on_hand(shop, "hunaja"), [*file.parent.rglob("*.toml")]) == (0, 4, [])
    assert "guessed the roles" in shown


@pytest.mark.slow
def test_partly_typed_line_shows_that_a_person_is_present():
    ours, theirs = pty.openpty()
    os.write(ours, b"3=loc")
    code = "from distinv.cli.files import confirming as c; c.ATTENDANCE_S = 0; c._wait_for_person()"
    status = subprocess.run([sys.executable, "-c", code], stdin=theirs).returncode
    assert (status, os.read(theirs, 9) if not status else b"") == (0, b"3=loc")
    os.close(ours)
    os.close(theirs)


@pytest.mark.slow
def test_another_supplier_can_be_named(shop, file, at_terminal):
    file.write_text("sku,on_hand\nsinappi,0\n")
    assert at_terminal("time=2026-01-31 08:00", "y")[0] == 0
    file.write_text("sku,quantity\nsinappi,4\n")
    assert shop("import", str(file), "--kind", "receive").status == 0
    file.write_text("sku,quantity\nsinappi,5\n")
    status, shown = at_terminal("source=market stall", "y", kind="receive")
    assert (status, on_hand(shop, "sinappi")) == (0, 9), shown


@pytest.mark.slow
def test_replaces_is_previewed_confirmed_and_reported(shop, file, at_terminal):
    stocked(shop, "hilla")
    file.write_text("sku,quantity\nhilla,120\n")
    command = "import", str(file), "--kind", "receive"
    wrong = shop(*command, "--json").json["import_id"]
    note = f"note: this file replaces import {wrong}"
    file.write_text("Code,Qty\nhilla,12\n")
    options = "--replaces", wrong
    preview = shop(*command, *options, "--dry-run").out
    assert note in preview
    assert re.search(r"hilla\W+main\W+130\W+22\b", preview)
    status, shown = at_terminal("", "q", kind="receive", options=options)
    assert (status, note in shown, on_hand(shop, "hilla")) == (2, True, 130)
    status, shown = at_terminal("y", kind="receive", options=options)
    assert (status, on_hand(shop, "hilla")) == (0, 22)
    assert note in shown.partition("import id: ")[2]
    assert "1 already applied" in shop(*command, *options).out


@pytest.mark.slow
def test_undo_of_a_corrected_file_is_confirmed_first(shop, file, at_terminal):
    stocked(shop, "puolukka")
    command = "import", str(file), "--kind", "receive", "--json"
    file.write_text("sku,quantity\npuolukka,120\n")
    wrong = shop(*command).json["import_id"]
    file.write_text("sku,quantity\npuolukka,12\n")
    corrected = shop(*command, "--replaces", wrong).json["import_id"]
    status, shown = at_terminal("n", undo=corrected)
    assert (status, "neither version" in shown, on_hand(shop, "puolukka")) == (2, True, 22)
    assert (at_terminal("y", undo=corrected)[0], on_hand(shop, "puolukka")) == (0, 10)


@pytest.mark.slow
def test_question_about_a_corrected_file_is_answered_with_replaces(shop, file, at_terminal):
    stocked(shop, "mesi")
    note = "reference,sku,quantity\n{},mesi,12\n"
    file.write_text(note.format("DN-7"))
    command = "import", str(file), "--kind", "receive"
    wrong = shop(*command, "--json").json["import_id"]
    file.write_text(note.format("DN-8"))
    assert f"--replaces {wrong}" in shop(*command).err
    status, shown = at_terminal("a2", "y", kind="receive")
    assert (status, on_hand(shop, "mesi")) == (0, 22)
    assert f"note: this file replaces import {wrong}" in shown


@pytest.mark.slow
def test_answer_that_is_not_offered_is_refused_in_one_line(file, at_terminal):
    file.write_text("Ours,Stock\nkahvi,4\n")
    _, shown = at_terminal("a9", "q")
    assert "There is no answer a9 now." in shown
    assert "Give a column a role" not in shown


@pytest.mark.slow
def test_terminal_asks_about_an_order_although_errors_are_skipped(shop, file, at_terminal):
    def load(text, *options):
        file.write_text(text)
        return shop("import", str(file), *options).status

    count = "sku,on_hand\nkulho,10\n", "--kind", "set", "--occurred-at", "now"
    skipping = "--kind", "orders", "--skip-errors"
    assert load(*count) == 0
    assert load("reference,sku,quantity,status\nK1,kulho,3,processing\n", *skipping) == 0
    assert load(*count) == 0
    assert load("reference,sku,quantity,status\nK1,kulho,3,completed\n", *skipping) != 0
    assert on_hand(shop, "kulho") == 10
    status, shown = at_terminal("a2", "y", kind="orders", options=["--skip-errors"])
    assert (status, on_hand(shop, "kulho")) == (0, 7), shown
