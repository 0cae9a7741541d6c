# Restricts access to the members of the cluster `demo` in the namespace `etcd-demo`. The policy complements mutual TLS, and
# is the only network-level protection if TLS is disabled. It requires a network plugin that enforces NetworkPolicies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: demo-members
  namespace: etcd-demo
spec:
  podSelector: { matchLabels: { quorate.dev/cluster: demo } }
  policyTypes: [Ingress]
  ingress:
    # The other members: peer traffic, and the guard's queries for the member list.
    - from: [{ podSelector: { matchLabels: { quorate.dev/cluster: demo } } }]
    # The operator, which uses the client, peer, metrics and guard ports.
    - from:
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: quorate-system } }
          podSelector: { matchLabels: { app.kubernetes.io/name: quorate } }
    # The cluster's backup Pods and its change log recorder.
    - from:
        - podSelector: { matchLabels: { app.kubernetes.io/name: etcd-backup, app.kubernetes.io/instance: demo } }
      ports: [{ port: 2379 }, { port: 2384 }]
    # Clients: the Pods in this namespace that have this label.
    - from: [{ podSelector: { matchLabels: { etcd-client: "true" } } }]
      # The Service's port 2379 forwards to Pod port 2379 without TLS, or to Pod port 2384 with TLS.
      ports: [{ port: 2379 }, { port: 2384 }]
    # Prometheus.
    - from: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
      ports: [{ port: 2381 }]
---
# Lets the operator ask the change log recorder for its state.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: demo-recorder
  namespace: etcd-demo
spec:
  podSelector: { matchLabels: { quorate.dev/records: demo } }
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: quorate-system } }
          podSelector: { matchLabels: { app.kubernetes.io/name: quorate } }
      ports: [{ port: 9182 }]
---
# The outgoing connections of the members and the backup Pods. None of them uses the API server.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: demo-egress
  namespace: etcd-demo
spec:
  podSelector: { matchLabels: { app.kubernetes.io/instance: demo, app.kubernetes.io/managed-by: quorate } }
  policyTypes: [Egress]
  egress:
    # DNS, wherever it runs.
    - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
    - to: [{ podSelector: { matchLabels: { quorate.dev/cluster: demo } } }]
    # An object store, which a member reads for a restore. Narrow this rule to your store, or remove it.
    - ports: [{ port: 443 }]
