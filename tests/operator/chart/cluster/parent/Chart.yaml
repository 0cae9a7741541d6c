# An application's chart that depends on the cluster chart twice. The tests copy that chart into charts/.
apiVersion: v2
name: shop
version: 1.0.0
dependencies:
- {name: etcd-cluster, version: "*", alias: etcd, condition: etcd.enabled}
# Without a condition, the cluster chart itself must respect `enabled`.
- {name: etcd-cluster, version: "*", alias: lockStore}
