# Starts etcd, the API server, the controller manager and the scheduler, and creates their credentials.

audit_log=$state/audit.json

quiet_openssl() { # ARGUMENT... : prints the output only after a failure
  local output
  output=$(openssl "$@" 2>&1) || die "openssl $1 failed: $output"
}

issue_certificate() { # NAME SUBJECT ALTERNATIVE_NAMES : writes to the current directory
  printf 'subjectAltName=%s\nextendedKeyUsage=clientAuth,serverAuth\n' "$3" >"$1.ext"
  quiet_openssl req -newkey rsa:2048 -nodes -keyout "$1.key" -out "$1.csr" -subj "$2"
  quiet_openssl x509 -req -in "$1.csr" -CA ca.crt -CAkey ca.key -CAcreateserial -days 30 -extfile "$1.ext" -out "$1.crt"
}

create_credentials() (
  local names
  cd "$state"
  quiet_openssl genrsa -out service-accounts.key 2048
  quiet_openssl rsa -in service-accounts.key -pubout -out service-accounts.pub
  quiet_openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -days 30 -subj /CN=quorate-cluster-ca
  names=$(printf 'DNS:%s,' localhost kubernetes{,.default,.default.svc,.default.svc.cluster.local})
  issue_certificate apiserver /CN=kube-apiserver "${names}IP:127.0.0.1,IP:10.96.0.1,IP:$(<address)"
  issue_certificate admin /O=system:masters/CN=admin DNS:admin
  kubectl config set-cluster test --server=https://127.0.0.1:6443 --certificate-authority=ca.crt --embed-certs
  kubectl config set-credentials admin --client-certificate=admin.crt --client-key=admin.key --embed-certs
  kubectl config set-context test --cluster=test --user=admin
  kubectl config use-context test
)

start_control_plane() {
  local client_url=http://127.0.0.1:23790 peer_url=http://127.0.0.1:23791
  [ -s "$KUBECONFIG" ] || create_credentials >/dev/null
  start "$state/etcd" "$bin/etcd" --data-dir "$state/etcd" --unsafe-no-fsync \
    --listen-client-urls "$client_url" --advertise-client-urls "$client_url" \
    --listen-peer-urls "$peer_url" --initial-advertise-peer-urls "$peer_url" --initial-cluster "default=$peer_url"

  # With the admission plugin, blocking an owner's deletion requires permission on the owner's finalizers, as on OpenShift.
  start "$state/kube-apiserver" "$state/bin/kube-apiserver" --etcd-servers "$client_url" \
    --secure-port 6443 --advertise-address "$(<"$state/address")" --service-cluster-ip-range 10.96.0.0/16 \
    --tls-cert-file "$state/apiserver.crt" --tls-private-key-file "$state/apiserver.key" --client-ca-file "$state/ca.crt" \
    --service-account-key-file "$state/service-accounts.pub" --service-account-signing-key-file "$state/service-accounts.key" \
    --service-account-issuer https://kubernetes.default.svc \
    --kubelet-client-certificate "$state/admin.crt" --kubelet-client-key "$state/admin.key" \
    --kubelet-preferred-address-types InternalIP --authorization-mode Node,RBAC --allow-privileged=true \
    --enable-admission-plugins OwnerReferencesPermissionEnforcement \
    --audit-policy-file "$repository/tests/kubernetes/permissions/audit-policy.yaml" --audit-log-path "$audit_log"
  wait_for_component "$state/kube-apiserver" kubectl get --raw /readyz

  start "$state/kube-controller-manager" "$state/bin/kube-controller-manager" --kubeconfig "$KUBECONFIG" --leader-elect=false \
    --service-account-private-key-file "$state/service-accounts.key" --use-service-account-credentials=true \
    --root-ca-file "$state/ca.crt" --cluster-signing-cert-file "$state/ca.crt" --cluster-signing-key-file "$state/ca.key" \
    --cluster-cidr 10.244.0.0/16 --enable-hostpath-provisioner=true --node-monitor-grace-period=20s
  start "$state/kube-scheduler" "$state/bin/kube-scheduler" --kubeconfig "$KUBECONFIG" --leader-elect=false
}
