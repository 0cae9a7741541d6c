# A client Pod that connects to the cluster `demo` with mutual TLS. The Secret `demo-client` holds the CA certificate and
# the client certificate and key. Mount the Secret instead of copying it, because the operator updates it on every renewal.
apiVersion: v1
kind: Pod
metadata:
  name: demo-client
spec:
  restartPolicy: Never
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    # The container is not root, so it reads the certificate files through this group.
    fsGroup: 65532
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: etcdctl
      image: quay.io/coreos/etcd:v3.6.18
      command: [etcdctl, endpoint, status, --write-out=table]
      env:
        - { name: ETCDCTL_ENDPOINTS, value: "https://demo:2384" }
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
      secret: { secretName: demo-client, defaultMode: 288 }
