"""The manual's restore recipes, pasted into a shell with stand-ins for the programs they call."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs GNU mv")]

ROOT = Path(__file__).parents[2]
STAND_IN = r"""#!/bin/bash
echo "$*" >> steps
[ "$(wc -l < steps)" = "$FAILING_STEP" ] && exit 1
inside() { volume=$1; shift; "${@//\/data\//volumes/$volume/}"; }
case "${0##*/} $*" in
  "distinv restore"*) mkdir "$4" && cp "$2" "$4/stock" ;;
  "docker compose run"*)
    while [ "$1" != --entrypoint ]; do shift; done
    inside "$3" "$2" "${@:4}" ;;
  "kubectl exec"*) inside "$2" "${@:4}" ;;
  "kubectl cp"*) inside "${3%:*}" cp "$2" "${3#*:}" ;;
  "kubectl apply"*) grep -q claimName ;;
  "docker compose up"* | *--replicas=[13] | "systemctl start"*)
    shopt -s nullglob
    cat /dev/null volumes/*/{node,server-?}/stock >> started ;;
esac
"""
DIRECTORIES = {
    "Docker Compose": [f"server-{number}/server-{number}" for number in (1, 2, 3)],
    "Restoring on Kubernetes": [f"data-distinv-{number}/node" for number in range(3)],
    "Restoring under systemd": ["machine/node"],
}


def recipe(heading: str) -> str:
    page = "recovery.md" if heading == "Restoring under systemd" else "kubernetes.md"
    manual = (ROOT / "docs/run" / page).read_text()
    section = manual.split(f"## {heading}\n")[1].split("\n##")[0]
    blocks = re.findall(r"```\w+\n(.*?)```", section.split("To restore a backup")[1], re.DOTALL)
    text = re.sub(r"(?m)^ *# ", "", "".join(blocks))
    return text.replace("/opt/distinv/bin/", "").replace("/var/lib/distinv", "volumes/machine")


class Site:
    def __init__(self, folder: Path, heading: str) -> None:
        self.folder = folder
        self.heading = heading
        self.sell("old")
        (folder / "shop.backup").write_text("backup\n")
        (folder / "examples").symlink_to(ROOT / "examples")
        for name in "docker", "kubectl", "systemctl", "distinv":
            (folder / name).write_text(STAND_IN)
            (folder / name).chmod(0o755)

    def sell(self, stock: str) -> None:
        for name in DIRECTORIES[self.heading]:
            directory = self.folder / "volumes" / name
            directory.mkdir(parents=True, exist_ok=True)
            (directory / "stock").write_text(f"{stock}\n")

    def has_kept(self, stock: str) -> bool:
        kept = [path.read_text().strip() for path in self.folder.glob("volumes/*/*/stock")]
        return kept.count(stock) == len(DIRECTORIES[self.heading])

    def restore(self, failing_step: int = 0) -> set[str]:
        """Paste the recipe, and return the data with which servers were started."""
        for name in "steps", "started":
            (self.folder / name).write_text("")
        path = f"{self.folder}:{os.defpath}"
        ran = subprocess.run(
            ["bash", "--norc", "-i"],
            input=recipe(self.heading) + "echo still open\n",
            env={"PATH": path, "HOME": str(self.folder), "FAILING_STEP": str(failing_step)},
            cwd=self.folder,
            capture_output=True,
            text=True,
            start_new_session=True,
            check=True,
        )
        assert "still open" in ran.stdout
        return set((self.folder / "started").read_text().split())


@pytest.mark.parametrize("heading", DIRECTORIES)
def test_repeated_restores_keep_all_earlier_data(tmp_path: Path, heading: str) -> None:
    site = Site(tmp_path, heading)
    days = "monday", "tuesday", "friday"
    for day in days:
        site.sell(day)
        assert site.restore() == {"backup"}
    assert all(site.has_kept(day) for day in days)


@pytest.mark.parametrize("heading", DIRECTORIES)
def test_failed_restore_starts_no_old_data_and_can_be_rerun(tmp_path: Path, heading: str) -> None:
    Site(tmp_path, heading).restore()
    steps = (tmp_path / "steps").read_text().splitlines()
    for number, step in enumerate(steps, 1):
        site = Site(tmp_path / str(number), heading)
        assert "old" not in site.restore(failing_step=number), step
        assert site.restore() == {"backup"}, step
        assert site.has_kept("old"), step
