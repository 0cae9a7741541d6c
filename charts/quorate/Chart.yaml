apiVersion: v2
name: quorate
description: A Kubernetes operator for etcd clusters
type: application
# Both versions match Cargo.toml, because the chart and the image are released together.
version: 0.1.0
appVersion: 0.1.0
# The oldest version that upstream Kubernetes supports, and the first that can resize running Pods by default.
kubeVersion: ">=1.33.0-0"
keywords: [etcd, operator]
