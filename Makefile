# Run `make help` to list the targets. CI runs the same targets (.ci/run).

# The etcd version that `make demo` runs.
ETCD := 3.6.18

cache := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/quorate
# The build directory is outside the source tree, so that a fresh clone compiles only the changed crates.
export CARGO_TARGET_DIR ?= $(cache)/target

# ONLY=WORD limits a test target to the tests in tests/WORD, or else to those whose module or name contains the word.
ifdef ONLY
export QUORATE_TEST_FILTER := $(if $(wildcard tests/$(ONLY)/main.rs),binary,test)($(ONLY))
endif
# SEED=NUMBER repeats the random choices of a failed `make soak`.
ifdef SEED
export QUORATE_SEED := $(SEED)
endif

# Each recipe runs in a single strict shell and stops at the first failed command, even inside a pipeline.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.ONESHELL:
.DEFAULT_GOAL := help
.PHONY: help demo test e2e gate soak test-all robustness lint bench crds deploy docs site image push package sbom rehearse tour setup

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "make %-10s  %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

demo: setup ## run a three-member etcd cluster in local mode, in ./demo (Ctrl-C stops it and keeps the data)
	@# etcd is downloaded or compiled while cargo compiles.
	exec 3< <(scripts/etcd $(ETCD))
	cargo build --locked --features quorate-util/dev --bin quorate
	read -r etcd <&3
	exec scripts/demo/run-local "$$CARGO_TARGET_DIR/debug/quorate" "$$etcd"

# make passes SIGTERM only to the recipe's own process, hence `exec`.
test: setup ## test the main path of every feature against real etcd
	@exec scripts/test quick machine

e2e: setup ## test the main path of every feature on the Kubernetes of $KUBECONFIG, with an unoptimized image
	@exec scripts/test quick kubernetes

gate: setup ## test every safety guarantee on all three platforms, as root; starts Docker and the test cluster
	@exec .ci/run gate

soak: setup ## test new seeds and a rotating part of the tests outside the gate, like `make gate`, for MINUTES=60
	@exec .ci/run soak $(or $(MINUTES),60)

test-all: setup ## run every test like `make gate`, or only SUITE=NAME of scripts/lib/suites.bash
	@exec .ci/run all $(SUITE)

robustness: setup ## check linearizability and watches during every operation with etcd's validator, or one with SCENARIO=NAME
	@exec $(if $(SCENARIO),scripts/check/robustness $(SCENARIO),env QUORATE_TEST_FILTER='test(/^robustness::/)' scripts/test all machine nodes)

lint: setup ## check formatting, versions, clippy lints, dependencies, Python and shell scripts, workflows and alert rules
	@cargo fmt --all --check
	scripts/release/run-step check "v$$(scripts/release/print-version)"
	cargo clippy --locked --workspace --all-features --all-targets -- -D warnings
	# --all-targets leaves out the end-to-end tests.
	cargo clippy --locked --workspace --all-features --test kubernetes -- -D warnings
	# This is a separate statement, because a failed substitution inside a command does not stop the recipe.
	deny=$$(scripts/install-tool cargo-deny)
	"$$deny" --locked --workspace check --hide-inclusion-graph bans licenses sources
	ruff=$$(scripts/install-tool ruff)
	mypy=$$(scripts/install-tool mypy)
	"$$ruff" check --no-cache tests/hosts/*.py tests/cluster/lib
	"$$ruff" format --no-cache --line-length 130 --check tests/hosts/*.py tests/cluster/lib
	"$$mypy" --strict --cache-dir /dev/null tests/hosts/*.py tests/cluster/lib
	if command -v gofmt >/dev/null; then
	  # `make test-all` runs go vet, which needs the modules' dependencies.
	  gofmt -d tests | awk '{ print } END { exit NR > 0 }'
	else
	  echo 'go is not installed: the formatting of the Go code was not checked' >&2
	fi
	if command -v shellcheck >/dev/null; then
	  shellcheck $$(find scripts -type f) packaging/hosts/install.sh .ci/run tests/formats/write
	  shellcheck --check-sourced tests/cluster/{cluster,nodes,disks,vm,lib/node-init,lib/local-provisioner}
	else
	  echo 'shellcheck is not installed: the shell scripts were not checked' >&2
	fi
	if actionlint=$$(scripts/install-tool actionlint); then
	  # actionlint also runs shellcheck on the shell steps, if shellcheck is installed.
	  "$$actionlint"
	else
	  echo 'cannot install actionlint: the workflows were not checked' >&2
	fi
	if command -v promtool >/dev/null; then
	  promtool check rules charts/quorate/files/rules.yaml
	  promtool test rules tests/repository/alerts/*.yaml
	else
	  echo 'promtool (Debian: prometheus) is not installed: the alerts were not tested' >&2
	fi

bench: setup ## run the benchmarks and print the results
	@QUORATE_TEST_ETCD=$$(scripts/testbed/install-etcd)
	export QUORATE_TEST_ETCD
	# Each benchmark appends to the file QUORATE_BENCH_REPORT, if the variable is set.
	if [ -n "$${QUORATE_BENCH_REPORT:-}" ]; then rm -f "$$QUORATE_BENCH_REPORT"; fi
	cargo bench --locked --bench one_machine
	cargo bench --locked --bench hosts
	cargo bench --locked --features quorate-plan/fixtures --bench decide
	cargo bench --locked --bench many_clusters
	cargo bench --locked --bench registrator
	if [ -n "$${KUBECONFIG:-}" ]; then
	  cargo bench --locked --bench kubernetes
	else
	  echo 'KUBECONFIG is not set: the operator was not measured on Kubernetes' >&2
	fi

crds: setup ## generate the CRDs from the Rust types
	@mkdir -p crds "$$CARGO_TARGET_DIR"
	# Write to a temporary file, so that a failed run does not leave an empty CRD.
	new=$$CARGO_TARGET_DIR/crds.yaml
	cargo build --locked --features quorate-util/dev --bin quorate
	for kind in etcdbackups etcdclusters etcdmembers etcdusers; do
	  "$$CARGO_TARGET_DIR/debug/quorate" crds "$$kind" >"$$new"
	  mv "$$new" "crds/quorate.dev_$$kind.yaml"
	done

deploy: ## generate deploy/*.yaml, the chart's README and the golden files from the chart and the CRDs
	@scripts/generate/manifests

docs: setup ## generate the reference pages from the source code
	@QUORATE_WRITE_DOCS=1 cargo test --locked --workspace --test repository -- docs::reference::

site: ## build the manual as a website with search, in target/site
	@scripts/build/site

image: ## build the container images, target/images/quorate.tar and registrator.tar (Docker is optional)
	@scripts/build/images

push: setup ## build the container images and push them to REGISTRY=registry.example.com/you, optionally with TAG=NAME
	@scripts/release/push-images "$${REGISTRY:-}"

package: setup ## build a Debian package, an archive for other Linux distributions and the chart, in target/package
	@scripts/build/packages

sbom: setup ## generate a CycloneDX SBOM for the binary in each image, in target/sbom
	@scripts/generate/sbom

rehearse: setup ## publish a release to a registry on loopback, and install it on Kubernetes, Docker and hosts
	@scripts/release/rehearse

tour: setup ## run the commands of docs/getting-started/tour.md on the Kubernetes of $KUBECONFIG and Docker, then clean up
	@exec scripts/demo/run-tour

setup: ## install missing build dependencies
	@scripts/setup
