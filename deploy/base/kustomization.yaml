# The operator, without the CRDs. Install the CRDs first, with `kubectl apply --server-side -k crds`. They are separate so
# that uninstalling the operator does not delete them, which would delete every cluster.
# `make deploy` generates operator.yaml from charts/quorate. To customize it, use an overlay in ../overlays.
resources:
- operator.yaml
