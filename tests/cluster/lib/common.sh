# The paths and functions that every command uses. The command sets $here to the directory tests/cluster.

# shellcheck disable=SC2034 # not every command uses it
repository=${here%/tests/cluster}
bin=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/bin
# The state includes the filesystems of containers, so it cannot be in /run, which is usually small and mounted with noexec.
state=/var/lib/quorate-cluster
export KUBECONFIG=$state/admin.kubeconfig
PATH=$PATH:/usr/sbin:/sbin

source "$here/lib/cgroups.sh"
source "$here/lib/processes.sh"

say() { printf '%s: %s\n' "${0##*/}" "$*" >&2; }
die() {
  say "$*"
  exit 1
}

# Prints the comment at the top of the command.
usage() {
  sed -nE '1d; /^#/!q; s/^# ?//p' "$0" >&2
  exit 2
}

kubectl() { "$bin/kubectl" "$@"; }

node_ctr() { # NODE_DIR ARGUMENT...
  ctr --address "$1/containerd.sock" --namespace k8s.io "${@:2}"
}

is_ready() { # NODE
  [ "$(kubectl get node "$1" -o jsonpath='{.status.conditions[?(@.type=="Ready")].status}')" = True ]
}

cluster_is_running() { is_running "$state/kube-apiserver"; }

require_root() { [ "$EUID" = 0 ] || die 'the test cluster needs root'; }

require_cluster() {
  require_root
  cluster_is_running || die "the test cluster is not running; run 'tests/cluster/cluster up'"
}
