{{- with .Subcharts.etcd }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}
data:
  name: {{ include "etcd-cluster.name" . | quote }}
  endpoint: {{ include "etcd-cluster.endpoint" . | quote }}
  scheme: {{ include "etcd-cluster.scheme" . | quote }}
  hostPort: {{ include "etcd-cluster.hostPort" . | quote }}
  clientSecret: {{ include "etcd-cluster.clientSecret" . | quote }}
  userName: {{ include "etcd-cluster.userName" (list . "app") | quote }}
  userSecret: {{ include "etcd-cluster.userSecret" (list . "app") | quote }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $.Release.Name }}-test
  annotations: {helm.sh/hook: test, helm.sh/hook-delete-policy: before-hook-creation}
spec:
  # The Service's routes can lag behind the cluster's status.
  restartPolicy: OnFailure
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
  - name: etcdctl
    image: quay.io/coreos/etcd:v3.6.18
    command: [etcdctl]
    args: {{ toJson $.Values.etcdctl }}
    env:
    - {name: ETCDCTL_ENDPOINTS, value: {{ include "etcd-cluster.endpoint" . | quote }}}
    - {name: ETCDCTL_CACERT, value: /etcd/ca.crt}
    - {name: ETCDCTL_CERT, value: /etcd/tls.crt}
    - {name: ETCDCTL_KEY, value: /etcd/tls.key}
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    volumeMounts: [{name: etcd, mountPath: /etcd}]
  volumes:
  - name: etcd
    secret: {secretName: {{ include "etcd-cluster.userSecret" (list . "app") | quote }}}
{{- end }}
