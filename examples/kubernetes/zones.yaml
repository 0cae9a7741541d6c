# One member in each of three availability zones, so that the cluster survives the loss of any zone. Two zones are not
# enough for any cluster size, because losing the zone with the majority of the members causes an outage.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: across-zones
spec:
  size: 3
  etcd:
    # Round trips between zones take longer, so raise both values (in milliseconds). Keep the timeout at ten heartbeats.
    heartbeatInterval: 200
    electionTimeout: 2000
  podTemplate:
    spec:
      topologySpreadConstraints:
        # By default, spreading over zones is only a preference. With this rule, a Pod stays Pending instead of sharing a zone.
        - topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          maxSkew: 1
          # Without this, the scheduler counts only the zones that already have nodes, and one zone could get all members.
          minDomains: 3
          labelSelector: { matchLabels: { quorate.dev/cluster: across-zones } }
