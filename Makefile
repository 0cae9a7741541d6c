# What can be done with this tree: `make help`. CI runs the same targets (.ci/run).

# The etcd version of `make demo`.
ETCD := 3.6.16

cache := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/quorate
# Outside the tree, so that a fresh clone compiles only what changed.
export CARGO_TARGET_DIR ?= $(cache)/target

# One strict shell for a whole recipe: the first command that fails ends it, in a pipe too.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.ONESHELL:
.DEFAULT_GOAL := help
.PHONY: help demo test e2e test-all lint bench crds deploy docs image package sbom tour setup

help: ## say what the targets do
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "make %-8s  %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

demo: setup ## run a three-member etcd cluster on this machine, in ./demo; Ctrl-C stops it and keeps the data
	@# etcd is downloaded or compiled while cargo compiles.
	exec 3< <(scripts/etcd $(ETCD))
	cargo build --locked --bin quorate
	read -r etcd <&3
	# Only the first time: a manifest that is named takes the place of the one in the folder, with all that was changed there.
	manifest=()
	if [ ! -e demo/cluster.yaml ]; then manifest=(-f examples/demo.yaml); fi
	exec "$$CARGO_TARGET_DIR/debug/quorate" up "$${manifest[@]}" --dir ./demo --etcd "$$etcd"

test: setup ## test the main path of every feature against real etcd
	@scripts/test main

e2e: setup ## test the main path of every feature on the Kubernetes of $KUBECONFIG, with an unoptimized image
	@scripts/test e2e

test-all: setup ## run every test, or one suite of tests/suites.txt with SUITE=NAME
	@scripts/test $(or $(SUITE),all)

lint: setup ## check format, clippy, dependencies, shell scripts and alerts
	@cargo fmt --all --check
	cargo clippy --locked --workspace --all-targets -- -D warnings
	# --all-targets leaves out the end-to-end tests.
	cargo clippy --locked --workspace --test 'e2e*' -- -D warnings
	# As a statement of its own, because a failing substitution inside a command does not end the recipe.
	deny=$$(scripts/tool cargo-deny)
	"$$deny" --locked --workspace check --hide-inclusion-graph bans licenses sources
	if command -v shellcheck >/dev/null; then
	  shellcheck scripts/* packaging/hosts/install.sh .ci/run
	else
	  echo 'shellcheck is not installed: the shell scripts were not checked' >&2
	fi
	if actionlint=$$(scripts/tool actionlint); then
	  # What the workflows run in a shell is checked by shellcheck, if it is there.
	  "$$actionlint"
	else
	  echo 'actionlint could not be had: the workflows were not checked' >&2
	fi
	if command -v promtool >/dev/null; then
	  promtool check rules charts/quorate/files/rules.yaml
	  promtool test rules tests/alerts/*.yaml
	else
	  echo 'promtool (Debian: prometheus) is not installed: the alerts were not tested' >&2
	fi

bench: setup ## print the figures of the benchmarks
	@QUORATE_TEST_ETCD=$$(scripts/test-etcd)
	export QUORATE_TEST_ETCD
	# Each program adds to the end of QUORATE_BENCH_REPORT, if it is set.
	if [ -n "$${QUORATE_BENCH_REPORT:-}" ]; then rm -f "$$QUORATE_BENCH_REPORT"; fi
	cargo bench --locked --bench one_machine
	cargo bench --locked --bench hosts
	cargo bench --locked --bench decide
	cargo bench --locked --bench many_clusters
	cargo bench --locked --bench registrator
	if [ -n "$${KUBECONFIG:-}" ]; then
	  cargo bench --locked --bench kubernetes
	else
	  echo 'KUBECONFIG is not set: the operator was not measured on Kubernetes' >&2
	fi

crds: setup ## write the custom resource definitions from the types
	@mkdir -p crds "$$CARGO_TARGET_DIR"
	# Through another file, so that a run that fails does not leave an empty definition behind.
	new=$$CARGO_TARGET_DIR/crds.yaml
	for kind in etcdbackups etcdclusters etcdmembers etcdusers; do
	  cargo run --locked --bin quorate -- crds "$$kind" >"$$new"
	  mv "$$new" "crds/quorate.dev_$$kind.yaml"
	done

deploy: ## write what is made from the chart and the definitions: deploy/*.yaml, the chart's README, golden files
	@scripts/chart

docs: setup ## write the reference pages from the source
	@QUORATE_WRITE_DOCS=1 cargo test --locked --workspace --test integration -- docs::reference::the_page

image: setup ## make the images, target/images/quorate.tar and registrator.tar, by Docker if it runs and without it otherwise
	@scripts/image

package: setup ## write target/package: a Debian package, an archive for any Linux, and the chart
	@scripts/package

sbom: setup ## write what the programs in the images are made of, target/sbom/*.cdx.json (CycloneDX)
	@scripts/sbom

tour: setup ## show it all on the Kubernetes of $KUBECONFIG and a Docker engine on its node, and clean up behind
	@scripts/tour

setup: ## install what compiling needs and the machine lacks
	@scripts/setup
