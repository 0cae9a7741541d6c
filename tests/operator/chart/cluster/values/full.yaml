# Every value is set.
fullnameOverride: orders
spec:
  size: 5
  version: 3.6.18
  auth: {mode: Enabled}
  etcd: {quotaBackendBytes: 8589934592, extraArgs: {max-txn-ops: "512"}}
  storage: {volumeClaimTemplate: {spec: {resources: {requests: {storage: 20Gi}}}}}
  backup: {schedule: "0 3 * * *", keep: 14d, continuous: true, store: {path: etcd}}
  podTemplate: {spec: {affinity: {$patch: delete}}}
users:
  app:
    spec:
      access: [{prefix: /app/, may: ReadWrite}]
      password: {}
  cilium:
    name: cilium
    spec:
      access: [{prefix: "", may: ReadWrite}]
      password: {secretName: old-etcd, key: etcd-root-password}
      secret: {name: cilium-etcd-secrets, keys: {tls.crt: etcd-client.crt}}
  former:
    enabled: false
    spec: {access: [{prefix: /former/, may: Read}]}
backupVolume: {enabled: true, size: 50Gi, storageClassName: nfs, accessModes: [ReadWriteMany]}
metrics:
  podMonitor:
    enabled: true
    labels: {release: prometheus}
    interval: 30s
    scrapeTimeout: 10s
    relabelings: [{action: labeldrop, regex: pod}]
    metricRelabelings: [{action: drop, sourceLabels: [__name__], regex: grpc_.*}]
commonLabels: {example.com/team: storage}
commonAnnotations: {example.com/contact: storage}
