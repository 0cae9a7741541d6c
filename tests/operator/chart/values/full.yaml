# Every value says something. Alerts and dashboard have a test of their own.
replicas: 3
image:
  repository: registry.example.com/etcd/quorate
  digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  pullPolicy: Always
imagePullSecrets: [{name: registry}]
etcdImage:
  repository: registry.example.com:5000/coreos/etcd
  pullSecrets: [{name: registry}, {name: mirror}]
fullnameOverride: etcd-operator
clusterDomain: example.internal
crds: {install: false}
rbac: {aggregateEditTo: [admin]}
deletionProtection: true
serviceAccount: {name: etcd, annotations: {example.com/role: etcd}}
namespace: {create: true}
log: {format: json, level: "info,kube=debug"}
extraArgs: [--workers=32]
extraEnv: [{name: TZ, value: UTC}]
resources:
  requests: {cpu: 100m, memory: 64Mi}
  limits: {cpu: "1", memory: 64Mi}
commonLabels: {example.com/team: storage}
commonAnnotations: {example.com/contact: storage}
podLabels: {example.com/tier: control}
podAnnotations: {example.com/scrape: "true"}
priorityClassName: system-cluster-critical
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]}]
topologySpreadConstraints:
- {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}
- maxSkew: 1
  topologyKey: kubernetes.io/hostname
  whenUnsatisfiable: DoNotSchedule
  labelSelector: {matchLabels: {example.com/tier: control}}
networkPolicy:
  enabled: true
  metricsFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  egress:
    enabled: true
    apiServerPorts: [6443]
    extra: [{to: [{ipBlock: {cidr: 10.0.0.0/8}}], ports: [{port: 4317}]}]
metrics:
  service: {annotations: {prometheus.io/scrape: "true"}}
  serviceMonitor:
    enabled: true
    labels: {release: prometheus}
    interval: 30s
    scrapeTimeout: 10s
    relabelings: [{action: labeldrop, regex: pod}]
    metricRelabelings: [{action: drop, sourceLabels: [__name__], regex: quorate_events_total}]
  podMonitor: {enabled: true, labels: {release: prometheus}, interval: 30s}
