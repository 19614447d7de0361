# `pre-commit install` runs tools/check before each commit. The hook is local, so it uses the ruff
# and mypy of your environment, and mypy sees the installed dependencies.
repos:
  - repo: local
    hooks:
      - id: check
        name: lint, format and types
        entry: tools/check --fix
        language: system
        files: \.py$|^pyproject\.toml$
        pass_filenames: false
