# Sets up what is missing, then runs an experiment or the tests. `make help` lists the targets.

SHELL := /bin/sh
BIN := .venv/bin

# The Python that the environment is made with, 3.11 or later.
PYTHON ?= /usr/bin/python3
# The PyTorch that pip is asked for. testbed/setup/environment.sh tells how to get the CPU build.
TORCH ?= torch==2.13.0
EXPERIMENT ?= experiments/default.yaml
# More arguments for pytest, for example PYTEST='-k fedavg'.
PYTEST ?=

export PYTHON TORCH

.PHONY: help setup packages environment constraints kernel data run-experiment programs claims atlas notebook docs check
.PHONY: clean test test-fast test-guests test-alone test-long test-containers
# The steps of the set-up need each other in this order, and each prints its own progress.
.NOTPARALLEL:

help:
	@echo 'make run-experiment [EXPERIMENT=FILE]  set up, then run an experiment ($(EXPERIMENT))'
	@echo 'make programs [EXPERIMENT=FILE]        the same for torchrun, MPI and Flower (experiments/programs/)'
	@echo 'make test [PYTEST=ARGUMENTS]           set up, check, then run every test'
	@echo 'make test-fast, -guests, -alone, -long one part of them: without guests, in guests, in real time, commands'
	@echo 'make test-containers                   build the image, then test `docker compose up`'
	@echo 'make claims [QUICK=1]                  hold what papers claim against runs of our own (hours, or minutes)'
	@echo 'make atlas                             compare all algorithms on eight networks, for docs/atlas.md (hours)'
	@echo 'make notebook                          run the default experiment, then analyse it in Jupyter'
	@echo 'make docs                              the manual as a website, in site/; fails on broken links'
	@echo 'make check                             style, types and the direction of imports'
	@echo 'make setup                             packages, Python environment, kernel, data sets'
	@echo 'make constraints                       renew the versions of Python packages that the set-up installs'
	@echo 'make clean                             remove .venv and caches; results stay'
	@echo
	@echo 'Variables: PYTHON, TORCH, TESTBED_KERNEL (a ready kernel instead of one built here).'

setup: packages
	@testbed/setup/build.sh

packages:
	@testbed/setup/packages.sh

environment: packages
	@testbed/setup/environment.sh

# The newest versions within the ranges of pyproject.toml, for every Python that it allows, and the lowest ones.
constraints: environment
	@$(BIN)/python -m pip install --quiet uv
	@$(BIN)/uv pip compile pyproject.toml --quiet --upgrade --universal --python-version 3.11 --all-extras \
		--no-annotate --no-header --output-file .venv/constraints.txt >/dev/null
	@grep -v "== 'never'" .venv/constraints.txt >testbed/setup/constraints.txt
	@$(BIN)/uv pip compile pyproject.toml --quiet --resolution lowest-direct --python-version 3.11 \
		--no-annotate --no-header --output-file .venv/lowest.txt >/dev/null
	@grep -v "== 'never'" .venv/lowest.txt >testbed/setup/lowest.txt

kernel: environment
	@$(BIN)/python -m testbed.engines.virtual.kernel

data: environment
	@testbed/setup/data.sh

# The tests need more libraries, which `make test` adds.
run-experiment claims atlas notebook: export TESTBED_EXTRAS := basics

run-experiment: packages
	@testbed/setup/build.sh $(EXPERIMENT)
	@$(BIN)/testbed run $(EXPERIMENT)

# Whoever has activated an environment with torchrun, mpi4py or Flower needs nothing but testbed run.
programs: setup
	@testbed/setup/programs.sh
	@for file in $(if $(filter file,$(origin EXPERIMENT)),experiments/programs/*.yaml,$(EXPERIMENT)); do \
		PATH="$(CURDIR)/$(BIN):$(CURDIR)/.venv/flower/bin:$$PATH" $(BIN)/testbed run $$file || exit 1; done

# Hours on two cores. With QUICK=1 it takes minutes: the claims alone, on a model of the network, with a page of its own.
QUICK ?=
CLAIMED := $(shell sed -n 's/^ *experiment: *//p' experiments/claims.yaml | sort -u)
ifneq ($(and $(filter claims,$(MAKECMDGOALS)),$(ENGINE)),)
$(error ENGINE does nothing here; write QUICK=1 for the sim engine)
endif
ifeq ($(filter-out 0,$(QUICK)),)
claims: setup
	@for file in $(CLAIMED); do $(BIN)/testbed run experiments/$$file || exit 1; done
	@for file in nbsync netmax; do $(BIN)/testbed run experiments/paper/$$file.yaml --engine sim || exit 1; done
	@$(BIN)/testbed claims
else
claims: setup
	@for file in experiments/quick/*.yaml; do $(BIN)/testbed run $$file || exit 1; done
	@$(BIN)/testbed claims experiments/claims-quick.yaml
endif

# The table is what `testbed atlas --add` compares with.
atlas: setup
	@$(BIN)/testbed run experiments/atlas.yaml
	@$(BIN)/testbed atlas --page docs/atlas.md
	@cp results/atlas/sweep.csv experiments/atlas.csv

# Runs what is missing of the default experiment first.
notebook: environment
	@$(BIN)/python -c 'import jupyterlab' 2>/dev/null || $(BIN)/python -m pip install --quiet -e '.[notebook]'
	@$(MAKE) --no-print-directory run-experiment
	@$(BIN)/jupyter lab --allow-root results/analysis.ipynb

# `zensical serve` shows it with its search, which browsers forbid for pages opened from a folder.
docs: environment
	@$(BIN)/python docs/generate_api.py
	@$(BIN)/zensical build --clean --strict
	@echo 'site/index.html; with the search: $(BIN)/zensical serve'

check: environment
	@$(BIN)/ruff check .
	@$(BIN)/ruff format --check --quiet . || { echo 'ruff format would change files; run: $(BIN)/ruff format .'; exit 1; }
	@$(BIN)/mypy
	@$(BIN)/lint-imports --no-cache

test: test-fast test-guests test-alone test-long

# pytest ends with 5 where $(PYTEST) chooses none of the tests.
SIDE_BY_SIDE := $(BIN)/pytest -n auto --dist worksteal

# Tests start hundreds of processes, each of which would compile the project where PYTHONDONTWRITEBYTECODE is set.
test-fast: setup check
	@$(BIN)/python -m compileall -q testbed algorithms
	@$(SIDE_BY_SIDE) tests/unit tests/sim tests/regression tests/browser $(PYTEST) || [ $$? -eq 5 ]

# Tests that measure this machine, or want its cores.
ALONE := tests/virtual/test_real_time.py tests/virtual/test_cluster.py tests/virtual/test_doctor.py tests/live
test-guests test-alone: export TESTBED_REQUIRE_KERNEL := 1
# A file stays in one process, as most have guests that all of their tests look at.
test-guests: setup
	@$(BIN)/pytest -n auto --dist loadfile tests/virtual $(ALONE:%=--ignore=%) $(PYTEST) || [ $$? -eq 5 ]

test-alone: setup
	@$(BIN)/pytest $(ALONE) $(PYTEST) || [ $$? -eq 5 ]

test-long: setup
	@testbed/setup/programs.sh
	@$(SIDE_BY_SIDE) tests/e2e $(PYTEST) || [ $$? -eq 5 ]

# Without Docker the tests are skipped and say why.
test-containers: setup
	@testbed/setup/packages.sh containers || true
	@$(BIN)/pytest tests/containers $(PYTEST) || [ $$? -eq 5 ]

# Only what the project itself makes inside its folder. Results are the user's, the kernel serves others.
clean:
	@rm -rf .venv .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	@find algorithms testbed tests topologies -name __pycache__ -type d -prune -exec rm -rf {} +
	@echo 'removed .venv and caches; results/ and the kernel in the cache folder stay'
