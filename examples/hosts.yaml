# Three members on three Linux hosts. Run `quorate up -f examples/hosts.yaml`; see docs/getting-started/hosts.md.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata: {name: demo}
spec: {size: 3}
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdHosts
hosts:
  - {name: host1, address: 10.9.17.201}
  - {name: host2, address: 10.9.17.202}
  - {name: host3, address: 10.9.17.203}
