"""The manual's steps for several machines end in one shop, whatever the network does."""

import json
import re

import pytest
from documents import DOCS, ROOT, sections
from hosts import ip, open_chain, voters
from support.polling import eventually_blocking

pytestmark = [pytest.mark.slow, pytest.mark.extended]

HOSTS = {"one": "10.0.0.11", "two": "10.0.0.12", "three": "10.0.0.13"}
GROWING = sections(DOCS / "run/growing.md")


def commands(text: str, words: str) -> list[str]:
    """Return the arguments of each `distinv` command in the text that contains `words`."""
    found = re.findall(r"(?:\$ |`\.venv/bin/)distinv ([^`\n]+)", text)
    return [command for command in found if words in command]


@pytest.fixture
def chain(tmp_path):
    with open_chain(tmp_path, HOSTS) as chain:
        chain.key = ""
        yield chain


def on_hand(chain, host: str, options: str) -> int:
    return json.loads(chain.run(host, f"available MUG --json {options}"))["available"]


def test_shop_of_the_readme_gets_a_key_and_grows_to_three_hosts(chain):
    (start,) = commands((ROOT / "README.md").read_text("utf-8"), "serve --cluster shop")
    chain.serve("one", start)
    chain.wait_for("one", voters)
    chain.run("one", "items put MUG")
    chain.run("one", "receive MUG=7")
    chain.switch_off("one")

    adding_a_key = sections(DOCS / "run/security.md")["adding-a-key-to-a-running-shop"]
    chain.run("one", commands(adding_a_key, "keygen")[0])
    chain.serve("one", commands(adding_a_key, "serve")[0])
    growing = commands(GROWING["growing-your-shop-to-three-servers"], "--key")
    for host, command in zip(["two", "three"], growing, strict=True):
        chain.serve(host, command)
    chain.wait_for("two", lambda status: len(voters(status)) == 3, "--key shop.key")

    chain.switch_off("one")
    chain.run("three", "ship MUG=2 --key shop.key --timeout 60")
    assert on_hand(chain, "two", "--key shop.key") == 5


def test_new_shop_on_hosts_that_are_cut_off_becomes_one_cluster(chain):
    section = sections(DOCS / "run/deployment.md")["running-on-several-machines"]
    options = "--cluster chain --key chain.key"
    chain.run("one", commands(section, "keygen")[0])
    for number, host in enumerate(HOSTS, start=1):
        ip("router", f"link set {host} nomaster")
        chain.serve(host, commands(section, "serve")[0].replace("chain-1", f"chain-{number}"))
    eventually_blocking(lambda: all("distinv init" in chain.log(host) for host in HOSTS), 60)

    assert chain.run("two", commands(section, "init")[0]) == "created the cluster 'chain'\n"
    chain.run("two", f"items put MUG {options}")
    chain.run("two", f"receive MUG=1 {options}")
    assert "distinv init" in chain.attempt("one", f"doctor {options}")[1]
    assert chain.attempt("one", f"items put MUG {options} --timeout 1")[0] != 0

    for host in HOSTS:
        ip("router", f"link set {host} master br10.0.0")
    chain.wait_for("one", lambda status: len(voters(status)) == 3, options)
    assert "already exists" in chain.run("three", commands(section, "init")[0])
    assert [on_hand(chain, host, options) for host in HOSTS] == [1, 1, 1]
    assert sum("created a new, empty inventory" in chain.log(host) for host in HOSTS) == 1
