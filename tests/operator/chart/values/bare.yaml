# Everything that can be left out is: somebody else made the definitions, the rights and the account.
crds: {install: false}
rbac: {create: false}
serviceAccount: {create: false, name: operators}
podDisruptionBudget: {enabled: false}
metrics: {service: {enabled: false}}
tests: {enabled: false}
resources: {limits: null, requests: null}
podSecurityContext: {runAsUser: 1000, seccompProfile: null}
