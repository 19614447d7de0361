"""The examples in `examples/clients`, with clients generated from a running `distinv web`."""

import shutil
import subprocess
from pathlib import Path

import pytest
from support.node_js import needs_node

pytestmark = pytest.mark.slow

CLIENTS = Path(__file__).parents[2] / "examples" / "clients"
FOR_TYPESCRIPT = shutil.which("openapi-typescript") or ""
FOR_PYTHON = shutil.which("openapi-python-client") or ""


def run(folder: Path, *command: str | Path) -> list[str]:
    ran = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return (ran.stdout + ran.stderr).splitlines()


@needs_node
@pytest.mark.skipif(not FOR_TYPESCRIPT, reason="openapi-typescript is not installed")
def test_typescript_client_type_checks_and_completes_a_checkout(url: str, tmp_path: Path) -> None:
    for name in "checkout.ts", "package.json", "tsconfig.json":
        shutil.copy(CLIENTS / "typescript" / name, tmp_path)
    (tmp_path / "node_modules").symlink_to(Path(FOR_TYPESCRIPT).parents[1])
    run(tmp_path, FOR_TYPESCRIPT, f"{url}/openapi.json", "-o", "distinv.d.ts")
    run(tmp_path, "node_modules/.bin/tsc", "--strict")
    assert run(tmp_path, "node", "checkout.ts", url, "order-7") == [
        "not in the catalog: FORK, KNIFE",
        "only 1 of 3 PLATE available",
        "shipped 2 MUG",
        "shipped 1 PLATE",
    ]
    again = run(tmp_path, "node", "checkout.ts", url, "order-7")
    assert again == ["shipped 2 MUG", "shipped 1 PLATE"]


@pytest.mark.skipif(not FOR_PYTHON, reason="openapi-python-client is not installed")
def test_python_client_uploads_a_file(url: str, tmp_path: Path) -> None:
    shutil.copy(CLIENTS / "python" / "upload.py", tmp_path)
    (tmp_path / "stock.csv").write_text("sku,quantity\nMUG,12\nPLATE,3\n")
    options = "--url", f"{url}/openapi.json", "--meta", "none", "--fail-on-warning"
    run(tmp_path, FOR_PYTHON, "generate", *options)
    upload = Path(FOR_PYTHON).with_name("python"), "upload.py", url, "stock.csv"
    assert run(tmp_path, *upload) == ["2 lines, 2 new items", "2 lines applied"]
