# Installs the operator for all namespaces. Run `kubectl apply --server-side -k crds`, and then apply this directory the same way.
resources:
- ../../base
# To use a different image:
# images:
# - {name: quorate, newName: registry.example.com/quorate, newTag: 0.1.0}
# This replacement copies the image name to QUORATE_IMAGE, from which member Pods get their guard. An overlay that sets
# `images` itself must repeat the replacement.
replacements:
- source: {kind: Deployment, name: quorate, fieldPath: "spec.template.spec.containers.[name=quorate].image"}
  targets:
  - select: {kind: Deployment, name: quorate}
    fieldPaths: ["spec.template.spec.containers.[name=quorate].env.[name=QUORATE_IMAGE].value"]
