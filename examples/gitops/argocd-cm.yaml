# Health checks for Argo CD, as a patch for its ConfigMap. See docs/guides/gitops.md.
#
#   kubectl patch configmap argocd-cm -n argocd --patch-file examples/gitops/argocd-cm.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.quorate.dev_EtcdCluster: |
    local status = obj.status or {}
    if status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "waiting for the operator"}
    end
    -- The first rule that matches decides: condition, status, health.
    local rules = {
      {"Stalled", "True", "Degraded"},
      {"QuorumLost", "True", "Degraded"},
      {"Asleep", "True", "Healthy"},
      {"Paused", "True", "Healthy"},
      {"Ready", "False", "Progressing"},
      {"BackedUp", "False", "Degraded"},
      {"Recording", "False", "Degraded"},
      {"Ready", "True", "Healthy"},
    }
    for _, rule in ipairs(rules) do
      for _, condition in ipairs(status.conditions or {}) do
        -- A backup that is due after a change of users or CAs has not failed, and must not block later sync waves.
        if condition.type == rule[1] and condition.status == rule[2] and condition.reason ~= "Outdated" then
          return {status = rule[3], message = condition.message}
        end
      end
    end
    return {status = "Progressing", message = "waiting for the operator"}
  resource.customizations.health.quorate.dev_EtcdBackup: |
    local health = {status = "Progressing", message = "waiting for the operator"}
    for _, condition in ipairs((obj.status or {}).conditions or {}) do
      if condition.type == "Failed" and condition.status == "True" then
        return {status = "Degraded", message = condition.message}
      end
      if condition.type == "Complete" then
        health = {status = condition.status == "True" and "Healthy" or "Progressing", message = condition.message}
      end
    end
    return health
  resource.customizations.health.quorate.dev_EtcdUser: |
    for _, condition in ipairs((obj.status or {}).conditions or {}) do
      if condition.type == "Ready" and condition.observedGeneration == obj.metadata.generation then
        if condition.status == "True" then
          return {status = "Healthy", message = condition.message}
        end
        -- The cluster may be created later in the same sync.
        if condition.reason == "NoCluster" or condition.reason == "Updating" then
          return {status = "Progressing", message = condition.message}
        end
        return {status = "Degraded", message = condition.message}
      end
    end
    return {status = "Progressing", message = "waiting for the operator"}
