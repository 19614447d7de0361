"""The rule of codes-in-view.js: a code that stays in the camera's view counts once."""

import json
import subprocess

import pytest
from support.node_js import needs_node

from distinv.web.page.frame.rendering import STATIC

pytestmark = needs_node

# Each word is a frame, and each letter a code. The first is at the center, and "-" is no code.
# A star marks a frame during which the person types, and a tilde one that took 1.5 s.
CASES = {
    "a code that stays": ("A " * 50, "A"),
    "a single frame": ("A - - A - A", ""),
    "misreads": ("A A X A Y A A", "A"),
    "a gap of under a second": ("A A - - - - - A A", "A"),
    "a gap of a second": ("A A - - - - - - A A", "AA"),
    "gaps that a single frame separates": ("A A - - - - - A - - - - - A A", "A"),
    "one code after another": ("A A B B B B B B", "AB"),
    "codes in quick succession": ("A A A A B B B B C C C D D D D", "ABCD"),
    "a gap on a slow line": ("A A -~ -~ -~ A A", "AA"),
    "two blurred frames on a slow line": ("A A -~ -~ A A", "A"),
    "a misread in two frames": ("A A X X A A", "A"),
    "a code that is shown during typing": ("A* A* A* - B* B* B", "B"),
    "a code that leaves during typing": ("A A -* -* -* -* -* -* A A", "AA"),
    "a neighbor": ("AB " * 20, "A"),
    "a neighbor of a blurred code": ("AB AB -B -B -B -B -B AB AB", "A"),
    "a neighbor of a code that has left": ("AB AB -B -B -B -B -B -B", "AB"),
    "a code that moves aside but stays in view": ("AB AB " + "BA " * 20 + "AB AB", "AB"),
    "two equal codes": ("ABA " * 20, "A"),
}
_RUN = """
for (const frames of JSON.parse(process.argv[1])) {
  const rule = new CodesInView();
  let counted = "";
  for (const frame of frames.trim().split(" ")) {
    const codes = frame.match(/[A-Z]/g) ?? [];
    const code = rule.see(codes, frame.endsWith("~") ? 1500 : FRAME_MS);
    if (!code || frame.endsWith("*")) continue;
    rule.count(code, codes);
    counted += code;
  }
  console.log(counted);
}
"""


@pytest.fixture(scope="module")
def counted():
    script = (STATIC / "codes-in-view.js").read_text() + _RUN
    frames = json.dumps([frames for frames, _ in CASES.values()])
    output = subprocess.check_output(["node", "--eval", script, frames], text=True)
    return dict(zip(CASES, output.splitlines(), strict=True))


@pytest.mark.parametrize("case", CASES)
def test_codes_in_view_count_once(counted, case):
    _, expected = CASES[case]
    assert counted[case] == expected
