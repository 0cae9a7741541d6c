apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata: {name: demo}
spec:
  drainPolicy: Replace
  etcd: {extraArgs: {no-such-flag: x}}
  backup: {store: {url: 'file:///var/share/backups'}, schedule: '0 0 29 2 *', continuous: true, extraBackups: {mode: Automatic, afterRevisions: 30, afterBytes: 1000000, minInterval: 1s, keep: 2h}}
  bootstrap: {from: {store: {url: 'file:///tmp/tmp.9W7gA0arrP/empty'}, optional: true, drill: true}}
  size: 3
  auth: {mode: Enabled}
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdHosts
hosts:
- {name: host1, address: 10.9.139.201}
- {name: host2, address: 10.9.139.202}
- {name: host3, address: 10.9.139.203}
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
metadata: {name: app}
spec: {cluster: demo, access: [{prefix: keys/, may: Read}]}
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
metadata: {name: twice}
spec: {cluster: demo, password: {}, access: [{prefix: keys/, may: Read}]}
