# Divides the CPUs, with cgroup v1 or v2. One cgroup has the components of all nodes, and another has the Pods of all nodes.
# Both have 16 times the default weight, so that neither starves the other, and the tests' own processes starve neither.

cgroups=/sys/fs/cgroup
control_plane_cgroup=quorate-control-plane
pods_cgroup=quorate-pods

has_cgroup_v2() { [ -e "$cgroups/cgroup.controllers" ]; }

if has_cgroup_v2; then
  hierarchies=("$cgroups")
  cpu_hierarchy=$cgroups weight_file=cpu.weight weight=1600
else
  hierarchies=("$cgroups"/*/cgroup.procs)
  hierarchies=("${hierarchies[@]%/*}")
  cpu_hierarchy=$cgroups/cpu weight_file=cpu.shares weight=16384
fi

enable_controllers() { # DIR : makes the controllers of a v2 cgroup available to its children
  sed -E 's/[^ ]+/+&/g' "$1/cgroup.controllers" >"$1/cgroup.subtree_control" || die "cannot enable the cgroup controllers of $1"
}

create_cgroups() {
  local name
  mkdir -p "$cpu_hierarchy/$control_plane_cgroup" "$cpu_hierarchy/$pods_cgroup"
  if has_cgroup_v2; then
    enable_controllers "$cgroups"
    enable_controllers "$cgroups/$pods_cgroup"
  fi
  for name in "$control_plane_cgroup" "$pods_cgroup"; do echo "$weight" >"$cpu_hierarchy/$name/$weight_file"; done
}

# Each node needs its own cgroup, because a kubelet kills the unknown Pods that it finds under its root.
create_node_cgroup() { # NODE
  local hierarchy
  for hierarchy in "${hierarchies[@]}"; do mkdir -p "$hierarchy/$pods_cgroup/$1"; done
}

# PID 0 stands for the writing process.
join_control_plane_cgroup() { echo 0 >"$cpu_hierarchy/$control_plane_cgroup/cgroup.procs"; }

kill_cgroup() { # NAME : succeeds only if the cgroup and its descendants were already empty
  local pids
  # A process outside this PID namespace is listed as 0.
  mapfile -t pids < <(find "$cpu_hierarchy/${1:?}" -name cgroup.procs -exec grep -hvx 0 {} +)
  [ ${#pids[@]} != 0 ] || return 0
  kill -KILL "${pids[@]}"
  return 1
}

delete_cgroup() { # NAME : also kills the processes that remain in it, such as containerd's shims
  local hierarchy
  wait_until 10 kill_cgroup "$1" || say "processes remain in the cgroup $1"
  for hierarchy in "${hierarchies[@]}"; do find "$hierarchy/$1" -depth -type d -delete 2>/dev/null || true; done
}
