# Runs three high-priority operator replicas on three nodes, spread over three zones if possible. The operator then
# survives a zone failure while a node in another zone is being drained.
# On GKE Autopilot, also raise the CPU request to 500m, the minimum for a Pod with a required anti-affinity.
resources:
- ../default
- priorityclass.yaml
patches:
- target: {kind: Deployment, name: quorate}
  patch: |
    - {op: replace, path: /spec/replicas, value: 3}
    - {op: add, path: /spec/template/spec/priorityClassName, value: quorate-operator}
    - op: replace
      path: /spec/template/spec/affinity
      value:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector: {matchLabels: {app.kubernetes.io/name: quorate, app.kubernetes.io/instance: quorate}}
    - op: add
      path: /spec/template/spec/topologySpreadConstraints
      value:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app.kubernetes.io/name: quorate, app.kubernetes.io/instance: quorate}}
    # Each replica needs its own node, so a rollout must remove an old Pod before it can schedule a new Pod.
    - op: add
      path: /spec/strategy
      value: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
