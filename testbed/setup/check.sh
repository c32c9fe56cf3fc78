#!/bin/sh
# Checks style, types and import layering, and prints the size of the core.
set -eu
cd "$(dirname "$0")/../.."
.venv/bin/ruff check .
.venv/bin/ruff format --check --quiet . || { echo 'ruff format would change files; run: .venv/bin/ruff format .'; exit 1; }
.venv/bin/mypy
.venv/bin/lint-imports --no-cache
.venv/bin/python -m tests.support.core_size
