# What the API server writes down for tests/kubernetes/permissions: every request of the operator, without bodies.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: Metadata
  users: ["system:serviceaccount:quorate-system:quorate"]
- level: None
