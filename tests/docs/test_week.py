"""Follow "A shop's week" beside a real server, and compare every output with the page."""

import base64
import re
import shlex
from pathlib import Path

import httpx
import pytest
from documents import DOCS
from support.cli.command_line import CommandLine
from support.cli.shop_command import page_url, serve
from support.web.forms import MULTIPART, forms_in, multipart

from distinv.testing.ports import free_port
from distinv.web.page.frame.language import LANGUAGES

PAGE = DOCS / "use/week.md"
DEADLINE_S = 60
_BLOCK = re.compile(
    r"(?:^<!-- (?P<mark>[\w ]+): (?P<name>\S+) -->\n)?^```(?P<language>\w+)\n(?P<text>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)
_TYPED = re.compile(r"^\$ (?P<command>.*)\n(?P<output>(?:[^$\n].*\n)*)", re.MULTILINE)
_IMPORT_ID = re.compile(r"(?<=^import id: )\w+")


class Terminal:
    """Types the page's commands, with the import ids that this run has printed."""

    def __init__(self, distinv: CommandLine, patch: pytest.MonkeyPatch) -> None:
        self._distinv = distinv
        self._patch = patch
        self._real_ids: dict[str, str] = {}

    def check(self, command: str, shown: str) -> None:
        program, *words = shlex.split(self._with_real_ids(command))
        if program == "export":
            self._patch.setenv(*words[0].split("="))
            return
        assert program == "distinv"
        ran = self._distinv(*words)
        assert (ran.status, ran.err) == (0, ""), command
        self._real_ids.update(zip(_IMPORT_ID.findall(shown), _IMPORT_ID.findall(ran.out)))
        assert ran.out == self._with_real_ids(shown), command

    def _with_real_ids(self, text: str) -> str:
        for shown, real in self._real_ids.items():
            text = text.replace(shown, real)
        return text


def file_for_web_shop(url: str, export: Path) -> str:
    """Send a web shop's export to the live page, and return the file that the page offers."""
    with httpx.Client(base_url=url, timeout=DEADLINE_S, trust_env=False) as browser:
        forms = forms_in(browser.get("/ui/web-shop").text)
        (form,) = [form for form in forms if form.id == "web-shop"]
        body = multipart(export.read_bytes(), **form.fields, has_all_orders="yes")
        preview = browser.post(form.address, content=body, headers={"Content-Type": MULTIPART})
    (encoded,) = re.findall(r'href="data:text/csv;base64,(.*?)"', preview.text)
    return base64.b64decode(encoded).decode("utf-8-sig")


@pytest.mark.slow
def test_output_of_a_shops_week_matches_the_page(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    beacon_port = free_port()
    distinv = CommandLine(capsys, "--beacon-port", str(beacon_port), "--timeout", str(DEADLINE_S))
    terminal = Terminal(distinv, monkeypatch)
    with serve(tmp_path / "shop", beacon_port, "--web", str(free_port())) as server:
        url = page_url(server)
        for block in _BLOCK.finditer(PAGE.read_text("utf-8")):
            match block["language"], block["mark"]:
                case "text", "file":
                    Path(block["name"]).write_text(block["text"], "utf-8")
                case "text", "download for":
                    offered = file_for_web_shop(url, Path(block["name"]))
                    assert offered.splitlines() == block["text"].splitlines()
                case "console", None:
                    for typed in _TYPED.finditer(block["text"]):
                        terminal.check(typed["command"], typed["output"])
                case _:
                    pytest.fail(f"untested block: {block[0]}")


def test_labels_in_a_shops_week_exist_on_the_live_page() -> None:
    labels = LANGUAGES["de"].texts
    text = " ".join(PAGE.read_text("utf-8").split())
    quoted = set(re.findall(r'"(.*?)"', text))
    assert quoted
    assert quoted - labels.keys() == set()
