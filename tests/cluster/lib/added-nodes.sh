# Finds the added nodes, and gives them images and daemons. A daemon is a process that runs on each of them, like a DaemonSet.

nodes_dir=$state/nodes
daemons_dir=$state/daemons

booted_nodes() {
  local dir
  for dir in "$nodes_dir"/node*; do
    if [ -e "$dir/booted" ] && is_running "$dir/init"; then echo "${dir##*/}"; fi
  done
}

import_new_images() { # NODE
  local dir=$nodes_dir/$1 archive
  for archive in "$nodes_dir"/images/*.tar; do
    [ "$archive" -ot "$dir/imported" ] || node_ctr "$dir" images import --no-unpack "$archive" >/dev/null
  done
  touch "$dir/imported"
}

sync_daemon_on_all_nodes() { # NAME
  local node pid
  for node in $(booted_nodes); do
    pid=$(pid_of "$nodes_dir/$node/init")
    nsenter --target "$pid" --mount --uts --ipc --net --pid "$here/lib/node-init" "$node" sync-daemon "$1"
  done
}

add_daemon() { # NAME COMMAND... : runs the command now and at every boot, with the node's name as its last argument
  mkdir -p "$daemons_dir"
  printf '%s\n' "${@:2}" >"$daemons_dir/$1"
  sync_daemon_on_all_nodes "$1"
}

remove_daemon() { # NAME
  rm -f "$daemons_dir/$1"
  sync_daemon_on_all_nodes "$1"
}
