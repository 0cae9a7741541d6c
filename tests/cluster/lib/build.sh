# Builds or installs the cluster's binaries in $bin. A binary that exists is reused.

kubernetes_version=$(awk '$1 == "k8s.io/kubernetes" { print substr($2, 2); exit }' "$here/modules/kubernetes/go.mod")

etcd_versions() { "$repository/scripts/testbed/install-etcd" --versions; }

etcd_dir() { # VERSION : prints the directory with etcd, etcdctl and etcdutl, and installs them if etcd is missing
  local etcd
  etcd=$("$repository/scripts/etcd" "$1") && dirname "$(realpath "$etcd")"
}

compile() { # MODULE OUTPUT PACKAGE [LINKER_FLAG...]
  [ ! -x "$2" ] || return 0
  command -v go >/dev/null || die 'go is not installed; see https://go.dev/doc/install'
  say "compiling ${2#"$bin"/}; this takes several minutes"
  mkdir -p "${2%/*}"
  GOWORK=off CGO_ENABLED=0 go -C "$here/modules/$1" build -trimpath -ldflags "-s -w ${*:4}" -o "$2.new" "$3"
  mv "$2.new" "$2"
}

output_of() { # MODULE : prints a path in $bin that changes with the module's source
  echo "$bin/$1-$(cat "$here/modules/$1"/* | sha256sum | cut -c 1-8)"
}

build_kubernetes() {
  local major minor package setting name flags=()
  IFS=. read -r major minor _ <<<"$kubernetes_version"
  for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
    for setting in "gitVersion=v$kubernetes_version" "gitMajor=$major" "gitMinor=$minor" gitTreeState=clean \
      buildDate=1970-01-01T00:00:00Z; do
      flags+=(-X "$package.$setting")
    done
  done
  compile kubernetes "$bin/kubernetes" . "${flags[@]}"
  for name in kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet kubectl; do
    ln -sf kubernetes "$bin/$name"
  done
}

build() {
  local version dir
  build_kubernetes
  compile coredns "$bin/coredns" github.com/coredns/coredns
  for version in $(etcd_versions); do
    dir=$(etcd_dir "$version")
    # The API server stores its objects in etcd 3.6.
    if [[ $version = 3.6.* && ! -x $bin/etcd ]]; then ln -sf "$dir"/{etcd,etcdctl,etcdutl} "$bin"; fi
  done
}

# Links $state/bin to the binaries of the version in KUBERNETES. A cluster keeps its version until it is deleted.
select_kubernetes() {
  local version=${KUBERNETES:-$kubernetes_version} dir=$bin
  [[ $version =~ ^1\.[0-9]+(\.[0-9]+)?$ ]] || die "KUBERNETES must be a version such as 1.33, not '$version'"
  [[ $kubernetes_version. = "$version".* ]] || dir=$bin/kubernetes-$version/bin
  if [ -e "$state/bin" ]; then
    [[ -z ${KUBERNETES:-} || $state/bin -ef $dir ]] ||
      die "the running cluster has another version than $version; run 'tests/cluster/cluster down' first"
    return 0
  fi
  if ! [[ -x $dir/kube-apiserver && -x $dir/kubelet ]]; then
    command -v micromamba >/dev/null || die "cannot install Kubernetes $version: install micromamba first"
    say "installing Kubernetes $version"
    micromamba create --quiet --yes --prefix "${dir%/bin}" --override-channels --channel conda-forge \
      kubernetes-{server,node,client}"=$version"
  fi
  ln -s "$dir" "$state/bin"
}
