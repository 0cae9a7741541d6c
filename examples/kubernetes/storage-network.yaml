# A network volume can be attached to any node in its zone, so a member keeps its data when its node is lost. Writes are
# slower, because each write crosses the network. To expand the volumes later, the StorageClass needs `allowVolumeExpansion`.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: on-network-volumes
spec:
  size: 3
  storage:
    volumeClaimTemplate:
      spec:
        storageClassName: network-ssd
        resources: { requests: { storage: 10Gi } }
