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
needs[root]='test(__root) | binary(hosts)'
has_root() {
  [ "$(id -u)" = 0 ] && unshare --mount --net --pid --fork mount -t tmpfs tmpfs /tmp &&
    are_installed ip:iproute2 nft:nftables pgrep:procps ssh:openssh-client sshd:openssh-server
}

needs[ordinary_user]='test(__ordinary_user)'
has_ordinary_user() { [ "$(id -u)" != 0 ] || unshare --mount unshare --user --map-user=65534 true; }

needs[docker]='test(__docker)'
has_docker() { docker --host unix:///var/run/docker.sock version; }

needs[default_route]='test(__default_route)'
has_default_route() { awk '$2 == "00000000" { found = 1 } END { exit !found }' /proc/net/route; }

needs[programs]='test(__programs)'
has_programs() { are_installed git python3 strace tmux unzip && strace -o /dev/null true && clippy-driver --version; }

needs[go_tools]='test(__go_tools)'
has_go_tools() { install_tools age helm helm-docs; }

needs[kubectl]='test(__kubectl)'
has_kubectl() { [ -x "$cache/bin/kubectl" ] || type -P kubectl; }

needs[kubernetes]='binary(kubernetes)'
has_kubernetes() { [ -n "${KUBECONFIG:-}" ]; }

needs[audit_log]='test(__audit_log)'
has_audit_log() { [ -f "${QUORATE_AUDIT_LOG:-}" ]; }

# No quick test needs the rest. A test installs any other tool itself, if that takes only seconds.

needs[debian_packages]='test(__gate) | test(__soak)'
has_debian_packages() {
  are_installed busybox:busybox-static faketime fio fish haproxy jq mkfs.ext4:e2fsprogs pg_ctlcluster:postgresql prometheus \
    python3 strace sudo tcsh tmux zstd
}

# The cluster of tests/cluster, whose nodes the tests may add and turn off.
needs[test_cluster]='test(__test_cluster) | test(__nodes) | test(__vm)'
has_test_cluster() { tests/cluster/cluster active && [ -n "${QUORATE_LOAD_IMAGE:-}" ]; }

needs[emulated_node]='test(__vm)'
has_emulated_node() { tests/cluster/vm build; }

# These tests start engines of their own.
needs[container_engine]='test(__container_engine)'
has_container_engine() {
  are_installed dockerd:docker.io ip:iproute2 iptables && are_installed docker:docker-cli || return
  case ${QUORATE_TEST_ENGINE:-} in
    docker-26) has_newer_docker ;;
    podman) are_installed podman ;;
  esac
}

needs[newer_docker]='test(__newer_docker)'
has_newer_docker() { install_tools docker-26; }

# Some of these tests run on a private host, which cannot download a tool.
needs[clients]='test(__clients)'
has_clients() { install_tools docker-compose traefik && tests/cluster/cluster build; }

needs[former_etcd]='test(__former_etcd)'
has_former_etcd() { scripts/etcd 3.6.16; }

needs[vulnerable_etcd]='test(__vulnerable_etcd)'
has_vulnerable_etcd() { install_tools vulnerable-etcd; }

needs[object_store]='test(__object_store)'
has_object_store() { install_tools versitygw; }

needs[cert_manager]='test(__cert_manager)'
has_cert_manager() { install_tools cert-manager; }

needs[flux]='test(__flux)'
has_flux() { install_tools flux; }

needs[systemd_hosts]='test(__systemd_hosts)'
has_systemd_hosts() { scripts/testbed/manage-systemd-hosts install; }

needs[arm64_build]='test(__arm64_build)'
has_arm64_build() { are_installed zstd && scripts/check/arm64 build; }

needs[packages]='test(__packages)'
has_packages() { scripts/build/packages && IMAGE_BY=files scripts/build/images; }

# The last release is built from the history, which a shallow clone lacks.
needs[last_release]='test(__last_release)'
has_last_release() { QUORATE_RELEASED=$(PROFILE=dev scripts/build/earlier-release) && export QUORATE_RELEASED; }
