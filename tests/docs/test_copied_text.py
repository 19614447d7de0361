"""Text that the manual copies from the source must stay equal to the original."""

from __future__ import annotations

from documents import DOCS, ROOT

from distinv.sharedlog import relay


def test_shared_log_page_lists_the_relay_rules() -> None:
    docstring = relay.__doc__ or ""
    rules = docstring[docstring.index("\n1. ") :]
    assert rules in (DOCS / "shared-log.md").read_text("utf-8")


def test_http_page_shows_the_nginx_configuration() -> None:
    configuration = (ROOT / "examples/deploy/nginx.conf").read_text("utf-8")
    assert f"```nginx\n{configuration}```\n" in (DOCS / "http.md").read_text("utf-8")


def test_verification_page_shows_a_transcript() -> None:
    transcript = (ROOT / "tests/transcripts/matching-entries.txt").read_text("utf-8")
    assert f"```text\n{transcript}```\n" in (DOCS / "verification.md").read_text("utf-8")
