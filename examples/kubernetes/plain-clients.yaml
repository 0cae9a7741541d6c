# Disables client TLS and keeps peer TLS. Use this only for applications that do not support TLS. Anyone who can reach
# port 2379 can read and write all keys, so restrict access as in network-policy.yaml.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: demo
spec:
  size: 3
  tls:
    client: { mode: Disabled }
