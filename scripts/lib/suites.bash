# The suites of scripts/test. `tests_of[NAME]` is the filterset of the tests that need the same environment.
# shellcheck shell=bash disable=SC2034,SC2154 # the variables are shared with scripts/test

# No Kubernetes: local mode, hosts in network namespaces, the registrator and the simulator.
tests_of[machine]='not binary(kubernetes)'

# Kubernetes with the operator scaled to zero, because each test starts operators of its own.
tests_of[no-operator]='test(__no_operator)'

# The test cluster with six more nodes in three zones, attachable disks and enforced NetworkPolicies.
tests_of[nodes]='test(__nodes)'

# The test cluster with an emulated node, which has cgroup v2 and systemd.
tests_of[vm]='test(__vm)'

# The oldest supported Kubernetes, which repeats the main path.
tests_of[oldest]='test(__oldest)'

# Any Kubernetes with the operator installed.
tests_of[kubernetes]='binary(kubernetes) - test(__no_operator) - test(__nodes) - test(__vm)'

kubectl() { "$(type -P kubectl || echo "$cache/bin/kubectl")" --namespace quorate-system "$@"; }

load_image() { [ -z "${QUORATE_LOAD_IMAGE:-}" ] || $QUORATE_LOAD_IMAGE "$1"; }

# At the level all, the operator runs the image that is published. The others use an image that compiles in a minute.
install_operator() {
  local profile=dev
  [ "$level" != all ] || profile=dist

  if [ -n "${QUORATE_LOAD_IMAGE:-}" ]; then
    IMAGE_BY=files PROFILE=${PROFILE:-$profile} scripts/build/images "$work/images" && load_image "$work/images/quorate.tar" || return
    if [ -n "${QUORATE_RELEASED:-}" ]; then load_image "$QUORATE_RELEASED/quorate.tar" || return; fi
  fi

  kubectl apply --server-side --force-conflicts -f deploy/crds.yaml -f deploy/quorate.yaml &&
    kubectl wait --for=condition=Established -f deploy/crds.yaml &&
    kubectl rollout restart deployment/quorate &&
    kubectl rollout status deployment/quorate --timeout=120s
}

stop_operator() { kubectl scale deployment/quorate --replicas=0 && kubectl wait --for=delete pods --all --timeout=120s; }

# The taint keeps the operator away from the nodes that fail.
add_nodes() { # LAST_NUMBER
  TAINT=added=yes:NoSchedule tests/cluster/nodes up "$1" && tests/cluster/nodes load "$work/images/quorate.tar"
}

require_version() { # MINOR : checks the API server and every kubelet
  local versions
  versions=$(kubectl get --raw /version | grep -F '"gitVersion"' &&
    kubectl get nodes --output='jsonpath={range .items[*]}{.status.nodeInfo.kubeletVersion}{"\n"}{end}') || return
  if grep -vF "v$1." <<<"$versions" >&2; then
    echo "error: this suite needs Kubernetes $1" >&2
    return 1
  fi
}

set_up() { # SUITE
  # On Kubernetes, no quick test runs etcd's programs on this machine.
  if [ "$1" = machine ] || [ "$level" != quick ]; then
    QUORATE_TEST_ETCD=$(scripts/testbed/install-etcd) || return
    export QUORATE_TEST_ETCD
  fi

  [ "$1" = machine ] || install_operator || return
  case $1 in
    no-operator) stop_operator ;;
    nodes) add_nodes 7 && tests/cluster/disks up && tests/cluster/cluster policies on ;;
    oldest) require_version 1.33 ;;
    vm) add_nodes 3 && tests/cluster/vm up ;;
  esac
}

# Undoes what set_up has changed in the cluster, except that the operator stays installed.
tear_down() { # SUITE
  case $1 in
    no-operator) kubectl apply --server-side --force-conflicts -f deploy/quorate.yaml ;;
    nodes) tests/cluster/disks down && tests/cluster/cluster policies off && tests/cluster/nodes down ;;
    vm) tests/cluster/nodes down ;;
  esac
}
