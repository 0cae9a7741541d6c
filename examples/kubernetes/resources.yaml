# Runs the members on dedicated nodes, with resource requests and limits.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: on-own-nodes
spec:
  size: 3
  podTemplate:
    metadata:
      annotations:
        # Added to every member Pod, along with the operator's own annotations.
        example.com/owner: storage
    spec:
      nodeSelector: { node-role.kubernetes.io/etcd: "" }
      tolerations:
        # The taint keeps other Pods off the dedicated nodes. This toleration admits the members.
        - { key: dedicated, operator: Equal, value: etcd, effect: NoSchedule }
      containers:
        - name: etcd
          resources:
            # docs/guides/resources.md explains how much memory etcd needs.
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 2Gi }
