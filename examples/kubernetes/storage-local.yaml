# Local volumes are the fastest, but are bound to their node. Quorate waits for a failed node until you delete its Node
# object or add the taint node.kubernetes.io/out-of-service. Quorate then replaces the member on another node, and the new
# member copies the data from its peers. The StorageClass should have `volumeBindingMode: WaitForFirstConsumer`.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: on-local-disks
spec:
  size: 3
  storage:
    volumeClaimTemplate:
      spec:
        storageClassName: local-nvme
        resources: { requests: { storage: 50Gi } }
