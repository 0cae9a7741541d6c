# What scripts/test installs and starts for each suite.
# shellcheck shell=bash disable=SC2034,SC2154 # the variables are shared with scripts/test

# Tests that need different setups cannot run together. A suite goes through the setups in this order.
setups=(etcd operator no-operator chart audit)
tests_of[etcd]='not binary(kubernetes)'
tests_of[no-operator]='binary(kubernetes) & test(/^long::(e2e_faults|mixed_versions)::/)'
tests_of[chart]='binary(kubernetes) & test(/::(operator_chart|e2e_first_hour)::/)'
tests_of[audit]=${needs[audit_log]}
tests_of[operator]="binary(kubernetes) - (${tests_of[no-operator]}) - (${tests_of[chart]}) - (${tests_of[audit]})"

install_tools() { # NAME...
  local name
  for name; do scripts/install-tool "$name" || return; done
}

install_container_engine() {
  scripts/setup dockerd:docker.io ip:iproute2 iptables busybox:busybox-static && scripts/setup docker:docker-cli || return
  if [ "${QUORATE_TEST_ENGINE:-}" = podman ]; then scripts/setup podman; fi
}

build_releases() { # COMMIT...
  local commit dir
  for commit; do
    dir=$(PROFILE=dev scripts/build/earlier-release "$commit") || return
    export "QUORATE_${commit^^}=$dir/quorate"
  done
}

# Installs the packages of a long suite, and the tools that must be compiled. A test installs any other tool itself.
install_dependencies() { # SUITE
  case $1 in
    administrator | failures | restores) scripts/setup faketime zstd ;;
    arm64) install_container_engine && scripts/setup zstd && scripts/check/arm64 build ;;
    clients) scripts/setup pg_ctlcluster:postgresql && tests/cluster/cluster build ;;
    crashes | slow) scripts/setup strace python3 mkfs.ext4:e2fsprogs ;;
    hosts) install_container_engine && scripts/setup faketime fio fish jq sudo tcsh && scripts/etcd 3.6.16 ;;
    mixed-versions) build_releases cfcb24f 08effe3 dc998d0 ;;
    monitoring) scripts/setup prometheus ;;
    registrator)
      # These tests run on a private host, which cannot download a tool.
      install_container_engine && scripts/setup haproxy strace && install_tools docker-26 docker-compose traefik &&
        tests/cluster/cluster build
      ;;
    scenarios) scripts/setup tmux ;;
    systemd) scripts/testbed/manage-systemd-hosts install && build_releases 08effe3 ;;
    upgrades) QUORATE_RELEASED=$(scripts/build/earlier-release) && export QUORATE_RELEASED ;;
    versions) scripts/etcd 3.6.16 ;;
    stores | e2e-changes | e2e-cloud | e2e-recovery) install_tools versitygw ;;
    e2e-cert-manager) install_tools cert-manager ;;
    e2e-charts) install_tools flux ;;
    e2e-procedures) scripts/setup zstd && install_tools versitygw ;;
    e2e-first-hour) scripts/setup busybox:busybox-static && install_tools helm ;;
    e2e-vm) tests/cluster/vm build ;;
  esac
}

kubectl() { "$(type -P kubectl || echo "$cache/bin/kubectl")" --namespace quorate-system "$@"; }

load_image() { [ -z "${QUORATE_LOAD_IMAGE:-}" ] || $QUORATE_LOAD_IMAGE "$1"; }

# Builds the image with a Cargo profile and installs the operator, unless that operator is already running.
install_operator() {
  [ "${installed:-}" != "$1" ] || return 0
  if [ -n "${QUORATE_LOAD_IMAGE:-}" ]; then
    IMAGE_BY=files PROFILE=$1 scripts/build/images "$work/images" && load_image "$work/images/quorate.tar" || return
  fi
  kubectl apply --server-side --force-conflicts -f deploy/crds.yaml -f deploy/quorate.yaml &&
    kubectl wait --for=condition=Established -f deploy/crds.yaml &&
    kubectl rollout restart deployment/quorate &&
    kubectl rollout status deployment/quorate --timeout=120s && installed=$1
}

# The taint keeps the operator, and the Pods of other tests, away from the nodes that fail.
add_nodes() { # SUITE
  local last=7
  [ "$1" != e2e-vm ] || last=3
  TAINT=added=yes:NoSchedule tests/cluster/nodes up "$last" && tests/cluster/nodes load "$work/images/quorate.tar" || return
  [ "$1" != e2e-vm ] || tests/cluster/vm up
}

imitate_cloud() { tests/cluster/disks up && tests/cluster/cluster dns 30 && tests/cluster/cluster policies on; }

recreate_cluster() { installed= && tests/cluster/cluster down && KUBERNETES=$1 tests/cluster/cluster up >/dev/null; } # VERSION

has_nodes() { [[ $1 =~ ^e2e-(cloud|nodes|drains|robustness|vm)$ ]]; } # SUITE

set_up() { # SUITE SETUP
  install_dependencies "$1" >/dev/null || return

  # The manual's pages run etcd's programs on this machine.
  if [[ $2 = etcd || $1 =~ ^e2e-(procedures|cloud|charts)$ ]]; then
    QUORATE_TEST_ETCD=$(scripts/testbed/install-etcd) || return
    export QUORATE_TEST_ETCD
  fi
  if [ "$1" = e2e-oldest ] && has test_cluster; then recreate_cluster 1.33 || return; fi

  case $2 in
    operator)
      install_operator "$([ "$1" = dist ] && echo dist || echo dev)" || return
      if has_nodes "$1"; then add_nodes "$1" || return; fi
      if [[ $1 =~ ^e2e-(cloud|robustness)$ ]]; then imitate_cloud; fi
      ;;
    no-operator)
      install_operator dev || return
      installed=
      kubectl scale deployment/quorate --replicas=0 && kubectl wait --for=delete pods --all --timeout=120s
      ;;
    chart)
      install_operator dev || return
      installed=
      if [ "$1" = upgrades ]; then load_image "$QUORATE_RELEASED/quorate.tar"; fi
      ;;
  esac
}

# Undoes what a setup has changed in the cluster.
tear_down() { # SUITE SETUP
  if [ "$2" = no-operator ]; then install_operator dev || return; fi
  if [[ $1 =~ ^e2e-(cloud|robustness)$ ]]; then tests/cluster/disks down && tests/cluster/cluster policies off || return; fi
  if [ "$1" = e2e-oldest ] && has test_cluster; then recreate_cluster "${KUBERNETES:-}" || return; fi
  if has_nodes "$1"; then tests/cluster/nodes down; fi
}

# Runs the checks of a suite that nextest cannot run.
run_other_checks() { # SUITE
  case $1 in
    main) logged cargo test "${build[@]}" --doc --no-fail-fast ;;
    dist)
      scripts/build/packages "$work/package" && IMAGE_BY=files scripts/build/images "$work/images" &&
        scripts/check/name-resolution "$work"/package/*.deb "$work"/images/*.tar
      ;;
    robustness) logged scripts/check/robustness ;;
    e2e-robustness)
      if has test_cluster; then
        with_setup "$1" operator scripts/check/robustness kubernetes
      else
        echo 'test_cluster robustness kubernetes' >>"$work/skipped"
      fi
      ;;
  esac
}
