# In-memory storage, for tests and disposable data. A member whose Pod is deleted loses its data and is replaced. If a
# majority of the Pods is deleted at once, the cluster permanently loses its quorum.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: in-memory
spec:
  size: 3
  storage:
    emptyDir:
      medium: Memory
      sizeLimit: 1Gi # counts toward the container's memory limit
  etcd:
    quotaBackendBytes: 268435456 # 256 MiB, because the database, the WAL and snapshots must all fit in the volume
  podTemplate:
    spec:
      containers:
        - name: etcd
          resources:
            requests: { memory: 2Gi }
            limits: { memory: 2Gi }
