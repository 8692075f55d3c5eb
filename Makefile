# The few commands of this repository. Each sets up what it needs; none needs an account.
# An existing virtualenv keeps its interpreter, so PYTHON= is needed only once.
PYTHON  ?= $(if $(realpath .venv/bin/python),.venv/bin/python,python3)
VENV    := .venv
BIN     := $(VENV)/bin
STAMP   := $(VENV)/.set-up
# A lock has every package. An older pip would resolve `httpx2[http2]` anew, and find no checksum.
PIP      = $(BIN)/pip install --quiet --disable-pip-version-check --no-compile --require-hashes --no-deps
PYTEST   = $(BIN)/python -m pytest --numprocesses=2 --dist=loadscope --no-loadscope-reorder

# pip compiles nothing: most modules are never imported. Python must keep what it compiles itself.
unexport PYTHONDONTWRITEBYTECODE

# The selected stack, unless one is named: STACK=prod
ON       = $(if $(STACK),--stack $(STACK))

.DEFAULT_GOAL := help
.PHONY: help setup setup-rehearsal update rehearse test test-gate test-program lint reference bench faults drill picture down reset kubeconfig

help: ## what there is to do
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

setup: $(VENV)/.operator ## the virtualenv, with the command ops

setup-rehearsal: $(STAMP) ## the same with the rehearsal's packages, for python -m rehearsal

# The rehearsal and the tests add their packages to the same virtualenv.
$(VENV)/.operator: ops/requirements.lock
$(STAMP): rehearsal/requirements.lock
$(VENV)/.operator $(STAMP):
	@$(PYTHON) -c 'import sys; sys.exit(not (3, 11) <= sys.version_info < (3, 15))' || { \
	  echo "error: Python 3.11 to 3.14 is required"; \
	  echo "  fix: install it (Mac: brew install python@3.14; Linux: your package manager, or uv python install 3.14),"; \
	  echo "       then run: rm -rf $(VENV) && make PYTHON=python3.14 $(MAKECMDGOALS)"; \
	  exit 1; }
	@echo "setting up $(VENV) (once, half a minute)"
	@$(PYTHON) -m venv $(VENV)
	@# uv is faster, if this lock has it. It does not read pip's configuration, so pip may have to.
	@{ grep -q '^uv==' $< && sed -n '/^uv==/,/[^\\]$$/p' $< | $(PIP) -r /dev/stdin && \
	  $(BIN)/uv pip install --quiet --python $(BIN)/python --require-hashes -r $< 2> /dev/null; } || $(PIP) -r $<
	@$(BIN)/pip install --quiet --disable-pip-version-check --no-deps --no-build-isolation --editable .
	@touch $@

update: $(STAMP) ## newer packages, programs, images and actions, with their checksums; shows what changes
	@$(BIN)/python .ci/update.py

ifdef ALL
IMAGES   := 1
endif
bench: IMAGES := 1

# These need Linux. Elsewhere, and with CONTAINER=1, they run in a container.
IN_CONTAINER := $(if $(CONTAINER)$(filter-out Linux,$(shell uname)),rehearse test test-gate bench drill picture faults)

ifneq ($(IN_CONTAINER),)
$(IN_CONTAINER): $(STAMP)
	@$(BIN)/python -m rehearsal.container make $@ $(if $(IMAGES),IMAGES=1) $(if $(ALL),ALL=1) $(STACK:%=STACK=%)
else
rehearse: $(STAMP) ## preview and deploy the whole production on this machine (STACK=prod: yours; IMAGES=1: real images)
	@$(BIN)/python -m rehearsal.tools.system rehearsal $(IMAGES:%=images)
	@$(BIN)/python -m rehearsal $(IMAGES:%=--images) $(ON)

test: $(STAMP) ## the program, the commands, and one production's life (IMAGES=1: images too; ALL=1: every test)
	@$(BIN)/python -m rehearsal.tools.system rehearsal tests $(IMAGES:%=images)
	@$(BIN)/python -m rehearsal.tools $(IMAGES:%=images)
	@$(PYTEST) $(if $(ALL),,-m "not (images or long or gate)$(IMAGES:%= or images)")

test-gate: $(STAMP) ## what .ci/run adds: accidents, and the tests on real servers, images and a pod network
	@$(BIN)/python -m rehearsal.tools.system rehearsal tests images
	@$(BIN)/python -m rehearsal.tools images
	@$(PYTEST) -m gate

bench: $(STAMP) ## measure speed, and write docs/benchmarks.md (half an hour)
	@$(BIN)/python -m rehearsal.tools.system rehearsal images
	@$(BIN)/python -m rehearsal.tools images
	@$(BIN)/python -m tests.bench

drill: rehearse ## lose everything in the rehearsal, rebuild it, and write docs/drill.md (ten minutes)
	@$(BIN)/python -m tests.bench.drill

picture: rehearse ## deploy a commit that crashes, and draw that for the README
	@$(BIN)/python -m tests.bench.picture

faults: $(STAMP) ## break deployments in every way, and repair each (half an hour)
	@$(BIN)/python -m rehearsal.tools
	@$(BIN)/python -m tests.faults
endif

test-program: $(STAMP) ## the program's own tests: two minutes, no Go, no network
	@$(BIN)/python -m rehearsal.tools.system rehearsal
	@$(PYTEST) -m "not gate" tests/program tests/settings

lint: $(STAMP) ## ruff, import-linter, and mypy --strict, for a Mac too
	@$(BIN)/ruff check .
	@$(BIN)/ruff format --check .
	@$(BIN)/lint-imports --no-cache --no-logo
	@$(BIN)/mypy
	@$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/mac __main__.py honeydue ops

reference: $(STAMP) ## regenerate docs/reference from the code
	@$(BIN)/python -m tests.reference

down: $(STAMP) ## end every process of the rehearsal, keep its state
	@$(BIN)/python -m rehearsal down

reset: $(STAMP) ## end every process of the rehearsal and delete its state
	@$(BIN)/python -m rehearsal reset

# A file that names none of this cluster's addresses opens another cluster, and stays.
kubeconfig: ## write your kubeconfig: ~/.kube/honeydue-prod.yaml for production (STACK=, PERSON=)
	@umask 077 && mkdir -p ~/.kube && stack=$$(pulumi stack --show-name $(ON)) || exit 1; \
	  file=~/.kube/honeydue-$$stack$(PERSON:%=-%).yaml; trap 'rm -f "$$file.new"' EXIT; \
	  pulumi stack output kubeconfig-$(or $(PERSON),operator) --show-secrets $(ON) > "$$file.new" || exit 1; \
	  if [ -s "$$file" ] && ! grep -qF "$$(grep -o 'https://.*' "$$file.new")" "$$file"; then \
	    echo "error: $$file opens another cluster, and stays"; \
	    echo "  fix: mv -i $$file $$file.old, then run this again"; exit 1; \
	  fi; \
	  mv "$$file.new" "$$file" && echo "export KUBECONFIG=$$file"
