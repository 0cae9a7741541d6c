# A Pod that logs every change of the service `shop`, as the EtcdUser `watcher` of docs/getting-started/tour.md.
apiVersion: v1
kind: Pod
metadata: {name: watcher}
spec:
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    # The container is not root, so it reads the certificate files through this group.
    fsGroup: 65532
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: etcdctl
      image: quay.io/coreos/etcd:v3.6.18
      # --rev=1 includes the changes before the Pod started.
      command: [etcdctl, watch, --rev=1, --prefix, /registrator/shop/]
      env:
        - { name: ETCDCTL_ENDPOINTS, valueFrom: { secretKeyRef: { name: watcher-etcd, key: endpoints } } }
        - { name: ETCDCTL_CACERT, value: /certificates/ca.crt }
        - { name: ETCDCTL_CERT, value: /certificates/tls.crt }
        - { name: ETCDCTL_KEY, value: /certificates/tls.key }
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: certificates, mountPath: /certificates, readOnly: true }
  volumes:
    - name: certificates
      # 288 is mode 0440, which lets the fsGroup read the files.
      secret: { secretName: watcher-etcd, defaultMode: 288 }
