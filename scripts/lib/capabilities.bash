# What a machine may lack, for scripts/test. `needs[NAME]` is the filterset of the tests that are skipped unless `has_NAME` succeeds.
# That function runs only if such a test is selected, and installs what it can.
# shellcheck shell=bash disable=SC2034,SC2154 # the variables are shared with scripts/test

# Succeeds if the programs are installed. As root, installs those that are missing.
are_installed() { # PROGRAM[:PACKAGE]...
  if [ "$(id -u)" = 0 ]; then scripts/setup "$@" || return; fi
  PATH=$PATH:/usr/sbin hash "${@%:*}"
}

install_tools() { # NAME...
  local name
  for name; do scripts/install-tool "$name" || return; done
}

# Root with the privilege to create namespaces and mounts, which a container usually lacks.
needs[root]='binary(hosts) | test(/marked_peers_as_inactive$/)
  | binary(formats) & test(/^long::(hosts|mixed_versions)::/)
  | binary(kubernetes) & test(/^long::sweep::|::storage::a_full_volume_is_reported/)
  | binary(local) & test(/^long::(administrator::|sweep::|slow::a_frozen|stores::damage::(a_full_store|a_small_scratch))/)
  | binary(local) & test(/^long::updates::configurations::a_trial_that_is_skipped/)
  | binary(local) & test(/^backup::(replay::a_replay_that_would_fill_the_disk|stores::a_directory_that_is_full)/)
  | binary(local) & test(/^bad_input::(disk::|cluster_dir::a_read_only_directory)/)
  | binary(registrator) & test(/^long::registrator::outages::|^scenarios::in_a_namespace/)
  | binary(repository) & test(/^(long::arm64|workstation)::/)'
has_root() {
  [ "$(id -u)" = 0 ] && unshare --mount --net --pid --fork mount -t tmpfs tmpfs /tmp &&
    are_installed ip:iproute2 nft:nftables pgrep:procps ssh:openssh-client sshd:openssh-server
}

needs[ordinary_user]='binary(repository) & test(/^workstation::/)
  | binary(local) & test(/^(long::scenarios::)?scenario::|^long::isolation::a_read_only_store_is_reported/)'
has_ordinary_user() { [ "$(id -u)" != 0 ] || unshare --mount unshare --user --map-user=65534 true; }

needs[docker]='binary(registrator) & test(/^(long::clients::)?real::/) | binary(kubernetes) & test(/^long::first_hour::/)'
has_docker() { docker --host unix:///var/run/docker.sock version; }

needs[default_route]='binary(registrator) & test(/^hosts::the_address_of_a_container_is_not_mistaken/)'
has_default_route() { awk '$2 == "00000000" { found = 1 } END { exit !found }' /proc/net/route; }

needs[programs]='binary(local) & test(/^(commands::(demo|live|tables)|old_kernel)::/)
  | binary(repository) & test(/^(runner::|purity::clippy_|quick_start::a_clone_|workflows::(etcd_|a_runner_))/)'
has_programs() { are_installed git python3 strace tmux unzip && strace -o /dev/null true && clippy-driver --version; }

needs[go_tools]='binary(local) & test(/^(backup::encryption|passwords::advisories)::/)
  | binary(operator) & test(/^chart::(cluster|generated|render)::/)
  | binary(repository) & test(/^release::/)'
has_go_tools() { install_tools age helm helm-docs vulnerable-etcd; }

needs[kubectl]='binary(operator) & test(/^chart::manifests::the_\w+_overlay_/)'
has_kubectl() { [ -x "$cache/bin/kubectl" ] || type -P kubectl; }

needs[kubernetes]='binary(kubernetes)'
has_kubernetes() { [ -n "${KUBECONFIG:-}" ]; }

# The cluster of tests/cluster, whose nodes the tests may add and turn off.
needs[test_cluster]='binary(kubernetes) & test(/^long::(cloud|drains|first_hour|nodes|oldest|vm|robustness)::/)'
has_test_cluster() { tests/cluster/cluster active && [ -n "${QUORATE_LOAD_IMAGE:-}" ]; }

needs[audit_log]='binary(kubernetes) & test(/^(long::permissions|permissions)::/)'
has_audit_log() { [ -f "${QUORATE_AUDIT_LOG:-}" ]; }

# Only long tests need the rest. A test installs any other tool itself, if that takes only seconds.

needs[debian_packages]='test(/^long::/)'
has_debian_packages() {
  are_installed busybox:busybox-static faketime fio fish haproxy jq mkfs.ext4:e2fsprogs pg_ctlcluster:postgresql prometheus \
    python3 strace sudo tcsh tmux zstd
}

# These tests start engines of their own.
needs[container_engine]='test(/^long::(arm64|registrator|migration::from_v2)::/)'
has_container_engine() {
  are_installed dockerd:docker.io ip:iproute2 iptables && are_installed docker:docker-cli && install_tools docker-26 || return
  if [ "${QUORATE_TEST_ENGINE:-}" = podman ]; then are_installed podman; fi
}

# Some of these tests run on a private host, which cannot download a tool.
needs[clients]='test(/^long::(clients|registrator::outages::shipped)::/)'
has_clients() { install_tools docker-compose traefik && tests/cluster/cluster build; }

needs[former_default_etcd]='test(/^long::(hosts|versions)::/) | binary(hosts) & test(/^long::/)'
has_former_default_etcd() { scripts/etcd 3.6.16; }

needs[object_store]='test(/^long::stores::/) | binary(kubernetes) & test(/^long::(backups|cloud|passwords|procedures|restores)::/)'
has_object_store() { install_tools versitygw; }

needs[cert_manager]='test(/^long::cert_manager::/)'
has_cert_manager() { install_tools cert-manager; }

needs[flux]='test(/^long::charts::gitops::/)'
has_flux() { install_tools flux; }

needs[systemd_hosts]='test(/^long::systemd::/)'
has_systemd_hosts() { scripts/testbed/manage-systemd-hosts install; }

needs[emulated_node]='test(/^long::vm::/)'
has_emulated_node() { tests/cluster/vm build; }

needs[arm64_build]='test(/^long::arm64::/)'
has_arm64_build() { are_installed zstd && scripts/check/arm64 build; }

needs[packages]='test(/^long::packages::/)'
has_packages() { scripts/build/packages && IMAGE_BY=files scripts/build/images; }

# The earlier releases are built from the history, which a shallow clone lacks.
build_release() { # COMMIT
  local dir
  dir=$(PROFILE=dev scripts/build/earlier-release "$1") && export "QUORATE_${1^^}=$dir/quorate"
}

needs[oldest_running_release]='test(/^long::mixed_versions::.*dc998d0/)'
has_oldest_running_release() { build_release dc998d0; }

needs[last_release]='test(/^long::((mixed_versions|systemd)::.*e2e7a12|upgrades::(operator_chart|registrator)::)/)'
has_last_release() { build_release e2e7a12 && export QUORATE_RELEASED=${QUORATE_E2E7A12%/*}; }
