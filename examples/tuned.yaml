# Five members with explicit etcd options. Quorate validates the typed options. Pass other etcd flags in extraArgs.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: tuned
spec:
  version: 3.6.18
  size: 5
  etcd:
    quotaBackendBytes: 8589934592 # 8 GiB, the maximum that etcd recommends
    autoCompactionMode: periodic
    autoCompactionRetention: "1h"
    snapshotCount: 10000
    heartbeatInterval: 100 # milliseconds, about the round-trip time between members
    electionTimeout: 1000 # milliseconds, ten heartbeats
    extraArgs:
      max-txn-ops: "512"
