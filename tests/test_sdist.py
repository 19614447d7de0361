"""The source distribution has the project's files, and no others."""

import shutil
from pathlib import Path

from hatchling.builders.sdist import SdistBuilder

ROOT = Path(__file__).parents[1]
FOLDERS = ("distinv", "docs", "examples", "tests", "tools", "benchmarks")


def test_sdist_omits_untracked_folders_that_contain_the_projects_names(tmp_path):
    own = [*(f"{folder}/file.py" for folder in FOLDERS), "noxfile.py", "CHANGELOG.md"]
    untracked = [f"env/lib/other/{name}" for name in own]
    for name in own + untracked:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    for name in "pyproject.toml", "README.md", "LICENSE", ".gitignore":
        shutil.copy(ROOT / name, tmp_path)
    files = SdistBuilder(str(tmp_path)).recurse_included_files()
    included = {Path(file.distribution_path).as_posix() for file in files}
    assert included & {*own, *untracked} == set(own)
