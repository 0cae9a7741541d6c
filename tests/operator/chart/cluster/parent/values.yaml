global:
  imageRegistry: registry.example.com

# The arguments of etcdctl in the Pod of `helm test`.
etcdctl: [put, /app/greeting, hello]

etcd:
  enabled: true
  spec:
    auth: {mode: Enabled}
    etcd: {extraEnv: {GOMAXPROCS: "1"}}
    backup: {schedule: "@yearly"}
  backupVolume: {enabled: true, size: 1Gi}
  users:
    app:
      spec: {access: [{prefix: /app/, may: ReadWrite}]}

lockStore:
  enabled: false
