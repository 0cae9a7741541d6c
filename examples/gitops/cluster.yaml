# One manifest for the first day and for every recreation. See docs/guides/gitops.md.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: demo
spec:
  size: 3
  backup:
    store: {url: s3://my-bucket/etcd, secretName: backup-keys}
    schedule: "0 3 * * *"
    keep: 14d
    continuous: true
  # Used only when the cluster is created. Do not set `at` here: after a disaster, it would discard all later data.
  bootstrap:
    adopt: true        # start from the PVCs of a deleted cluster with this name, if they exist
    from:              # otherwise restore its backups
      store: {url: s3://my-bucket/etcd, secretName: backup-keys}
      optional: true   # start empty if the store has no backup of this cluster
