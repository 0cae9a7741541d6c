# A production cluster. The comments explain each setting, so that you can omit the settings that you do not need.
#
# The members get their own PriorityClass, because some providers reject system-cluster-critical outside kube-system. If you
# cannot create a PriorityClass, use an existing class (`kubectl get priorityclass`).
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: { name: production-etcd }
value: 1000000000
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: production
spec:
  # Tolerates two failed members, or one failure during a rolling update. Every write waits for three disks.
  size: 5
  # Pin the version, so that it does not depend on Quorate's default.
  version: 3.6.18
  storage:
    volumeClaimTemplate:
      spec:
        # Every write waits for this disk. Use a fast, expandable class that is local to the node or the zone.
        storageClassName: fast
        accessModes: [ReadWriteOncePod] # prevents a second Pod from mounting the volume
        resources: { requests: { storage: 30Gi } } # three times the quota for an upgrade, plus the WAL
  # Keep the PVCs when the cluster is deleted. This is the default.
  deletionPolicy: Retain
  etcd:
    quotaBackendBytes: 8589934592 # 8 GiB, the maximum that etcd recommends; EtcdDatabaseNearQuota fires at 80%
    # Compaction discards old revisions, which would otherwise fill the database.
    autoCompactionMode: periodic
    autoCompactionRetention: "8h"
  podTemplate:
    spec:
      # Under resource pressure, Kubernetes evicts other Pods before the members.
      priorityClassName: production-etcd
      containers:
        - name: etcd
          resources:
            # Request as much as etcd uses. A member that is starved of CPU misses heartbeats and causes elections.
            requests: { cpu: "2", memory: 8Gi }
            # Limit memory but not CPU, because CPU throttling has the same effect as a slow disk.
            limits: { memory: 8Gi }
      affinity:
        podAntiAffinity:
          # By default, one member per node is only a preference. This rule requires it, so the cluster needs five nodes.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { quorate.dev/cluster: production } }
