"""The exports of `distinv` and `distinv.testing`, at run time and for type checkers."""

import ast
import py_compile
import re
import subprocess
import sys
import zipfile
from pathlib import Path
from types import ModuleType

import pytest

import distinv
from distinv import credentials, errors, sync, testing

PACKAGE = Path(distinv.__file__).parent


def run_python(*arguments: str, cwd: Path | None = None) -> str:
    ran = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, cwd=cwd)
    assert not ran.stderr
    return ran.stdout


@pytest.mark.parametrize("package", [distinv, credentials, sync, testing])
def test_runtime_exports_match_type_checker_exports(package: ModuleType) -> None:
    tree = ast.parse(Path(str(package.__file__)).read_text("utf-8"))
    (typed,) = (node for node in tree.body if isinstance(node, ast.If))
    imported = [alias for node in typed.body for alias in getattr(node, "names", ())]
    # Only the form `import X as X` exports a name from a typed package (PEP 484).
    assert [alias.name for alias in imported if alias.asname != alias.name] == []
    assert package.__all__ == sorted(each.name for each in imported if each.name != "__version__")
    for name in package.__all__:
        assert name in dir(package)
        assert getattr(package, name) is not None


def test_misspelled_export_raises_attribute_error() -> None:
    with pytest.raises(AttributeError, match="'distinv' has no attribute 'InventoryCleint'"):
        distinv.InventoryCleint  # noqa: B018


def test_mypy_rejects_misspelled_export_and_accepts_the_others(tmp_path: Path) -> None:
    """Check only the two `__init__` files, because the whole package would take 30 seconds."""
    pytest.importorskip("mypy")
    program = ""
    for package in (distinv, testing):
        listing = Path(str(package.__file__))
        copy = tmp_path / listing.relative_to(PACKAGE.parent)
        copy.parent.mkdir()
        copy.write_bytes(listing.read_bytes())
        program += f"from {package.__name__} import Misspelt, {', '.join(package.__all__)}\n"
    (tmp_path / "distinv" / "calls.py").touch()
    (tmp_path / "program.py").write_text(program + "from distinv import __version__\n")
    options = ["--strict", "--no-site-packages", "--follow-imports=silent"]
    output = run_python("-m", "mypy", *options, "program.py", cwd=tmp_path)
    assert re.findall(r"error: (.*?)  \[", output) == [
        'Module "distinv" has no attribute "Misspelt"',
        'Module "distinv.testing" has no attribute "Misspelt"',
    ]


@pytest.mark.slow
def test_names_load_from_a_zip_file_without_sources(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "frozen.zip", "w") as archive:
        helpers = "_util/__init__", "_util/lazy_exports", "_util/messages"
        for name in "__init__", *helpers, "errors":
            compiled = py_compile.compile(f"{PACKAGE / name}.py", str(tmp_path / "compiled"))
            archive.write(str(compiled), f"distinv/{name}.pyc")
    program = (
        "import sys; sys.path.insert(0, 'frozen.zip'); import distinv; "
        "print(distinv.__file__, distinv.NotFound.__name__, *distinv.__all__)"
    )
    file, *names = run_python("-c", program, cwd=tmp_path).split()
    assert file.endswith("__init__.pyc")
    assert names == ["NotFound", *distinv.__all__]


def test_every_error_is_public() -> None:
    tree = ast.parse(Path(errors.__file__).read_text())
    names = {node.name for node in tree.body if isinstance(node, ast.ClassDef)}
    assert names <= set(distinv.__all__)


def test_importing_distinv_loads_none_of_its_names() -> None:
    loaded = run_python("-c", "import sys, distinv; print(*sys.modules)").split()
    ours = {name for name in loaded if name.startswith("distinv")}
    assert ours == {"distinv", "distinv._util", "distinv._util.lazy_exports"}


@pytest.mark.parametrize("package", [distinv, credentials, sync, testing])
def test_exports_survive_a_compiler_that_drops_dead_code(package: ModuleType) -> None:
    source = Path(str(package.__file__)).read_text("utf-8")
    compiled = ModuleType(package.__name__)
    exec(source.replace("if TYPE_CHECKING:", "if 0:"), vars(compiled))
    assert all(getattr(compiled, name) is getattr(package, name) for name in package.__all__)
