# Loads images into node1. The pause and etcd images are packed from local binaries, so the cluster needs no registry.

load_images() { # ARCHIVE...
  local archive
  for archive; do node_ctr "$state" images import - <"$archive" >/dev/null; done
}

has_image() { node_ctr "$state" images list --quiet | grep -Fx "$1" >/dev/null; } # IMAGE

load_binaries() { # IMAGE BINARY... : loads an image with static binaries in /usr/local/bin, whose command is the first binary
  local root=$state/image arch
  case $(uname -m) in aarch64) arch=arm64 ;; *) arch=amd64 ;; esac
  install -d -m 755 "$root"/{etc,usr/local/bin}
  install -d -m 1777 "$root/tmp"
  install -m 755 -t "$root/usr/local/bin" "${@:2}"
  "$repository/scripts/build/image-archive" "$root.tar" "$root" "$arch" "$1" <<END
{"Env": ["PATH=/usr/local/bin:/usr/bin:/bin"], "Cmd": ["/usr/local/bin/${2##*/}"]}
END
  load_images "$root.tar"
  rm -rf "$root" "$root.tar"
}

load_base_images() {
  local version image dir
  if ! has_image "$pause_image"; then
    cc -O2 -static -o "$state/pause" "$here/lib/pause.c"
    load_binaries "$pause_image" "$state/pause"
  fi
  for version in $(etcd_versions); do
    image=quay.io/coreos/etcd:v$version
    dir=$(etcd_dir "$version")
    has_image "$image" || load_binaries "$image" "$dir"/{etcd,etcdctl,etcdutl}
  done
}
