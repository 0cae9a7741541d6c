# Local volumes are the fastest, but are bound to their node. Quorate waits for a failed node until you delete its Node
# object or add the taint node.kubernetes.io/out-of-service. Quorate then replaces the member on another node, and the new
# member copies the data from its peers. The StorageClass should have `volumeBindingMode: WaitForFirstConsumer`.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: on-local-disks
spec:
  size: 3
  # When a node is drained, replace its member with a new member on another node, instead of leaving the Pod Pending.
  drainPolicy: Replace
  storage:
    volumeClaimTemplate:
      spec:
        storageClassName: local-nvme
        resources: { requests: { storage: 50Gi } }
