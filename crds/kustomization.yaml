resources:
- quorate.dev_etcdbackups.yaml
- quorate.dev_etcdclusters.yaml
- quorate.dev_etcdmembers.yaml
- quorate.dev_etcdusers.yaml
