# The objects that production-values.yaml needs and the chart does not create. They are those of ../kubernetes/production.yaml.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: { name: production-etcd, labels: { quorate.dev/protected: "true" } }
value: 1000000000
---
# An application's Pods need the label etcd-client: "true", as in ../kubernetes/client.yaml.
# ../kubernetes/network-policy.yaml explains these rules, and also restricts outgoing connections.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: production-members, labels: { quorate.dev/protected-with: production } }
spec:
  podSelector: { matchLabels: { quorate.dev/cluster: production } }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: { matchLabels: { quorate.dev/cluster: production } }
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: quorate-system } }
          podSelector: { matchLabels: { app.kubernetes.io/name: quorate } }
    - from:
        - podSelector: { matchLabels: { app.kubernetes.io/name: etcd-backup, app.kubernetes.io/instance: production } }
        - podSelector: { matchLabels: { etcd-client: "true" } }
      ports: [{ port: 2384 }]
    - from: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
      ports: [{ port: 2381 }]
