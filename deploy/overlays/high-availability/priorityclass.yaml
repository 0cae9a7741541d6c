# Some providers reject system-cluster-critical outside kube-system. This is the highest value for a user-defined class.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: quorate-operator}
value: 1000000000
description: The operator that repairs etcd clusters
