# A Prometheus configuration that scrapes the operator, the agents, the members and the registrators. Keep the jobs that you need.
# If you use the Prometheus Operator, see pod-monitors.yaml instead.
global:
  scrape_interval: 30s

# A copy of charts/quorate/files/rules.yaml.
rule_files: [rules.yaml]

scrape_configs:
  - job_name: quorate
    kubernetes_sd_configs:
      - { role: pod, namespaces: { names: [quorate-system] } }
    relabel_configs:
      - { source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], regex: quorate, action: keep }
      # Create one target for each Pod, regardless of the ports that it declares. An IPv6 address needs brackets.
      - { source_labels: [__meta_kubernetes_pod_ip], regex: "([^:]+)", target_label: __address__, replacement: "$1:9180" }
      - { source_labels: [__meta_kubernetes_pod_ip], regex: "(.*:.*)", target_label: __address__, replacement: "[$1]:9180" }
      - { source_labels: [__meta_kubernetes_namespace], target_label: namespace }
      - { source_labels: [__meta_kubernetes_pod_name], target_label: pod }

  - job_name: etcd
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      # Keep only the metrics port of members that Quorate manages.
      - { source_labels: [__meta_kubernetes_pod_label_quorate_dev_cluster], regex: ".+", action: keep }
      - { source_labels: [__meta_kubernetes_pod_container_port_name], regex: metrics, action: keep }
      # The alerts and the dashboard need these labels. The operator's own series already have them.
      - { source_labels: [__meta_kubernetes_namespace], target_label: etcd_namespace }
      - { source_labels: [__meta_kubernetes_pod_label_quorate_dev_cluster], target_label: etcd_cluster }
      - { source_labels: [__meta_kubernetes_pod_label_quorate_dev_member], target_label: etcd_member }

  # On hosts, set QUORATE_HTTP=0.0.0.0:9180 in /etc/default/quorate. Give each cluster its own job.
  - job_name: quorate-agents
    static_configs:
      - targets: ["host1:9180", "host2:9180", "host3:9180"]

  - job_name: etcd-on-hosts
    static_configs:
      - targets: ["host1:2381", "host2:2381", "host3:2381"]
        labels: { etcd_cluster: demo }
    relabel_configs:
      - { source_labels: [__address__], regex: "(.+):2381", target_label: etcd_member }

  # In local mode, pass --http 127.0.0.1:9180 to `quorate up`.
  - job_name: quorate-local
    static_configs:
      - targets: ["127.0.0.1:9180"]

  # Each member's client port plus 2. A new member gets new ports, which `quorate member list` shows.
  - job_name: etcd-local
    static_configs:
      - targets: ["127.0.0.1:2381", "127.0.0.1:2391", "127.0.0.1:2401"]
        labels: { etcd_cluster: demo }
    relabel_configs:
      - { source_labels: [__address__], target_label: etcd_member }

  # Start each host's registrator with -listen=:8479.
  - job_name: registrator
    static_configs:
      - targets: ["host1:8479", "host2:8479"]
