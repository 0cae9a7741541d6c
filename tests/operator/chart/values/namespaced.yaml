# Two namespaces, and no right on the whole Kubernetes cluster.
crds: {install: false}
watchNamespaces: [team-a, team-b]
rbac: {clusterReads: false}
replicas: 1
metrics: {podMonitor: {enabled: true}}
