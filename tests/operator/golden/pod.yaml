apiVersion: v1
kind: Pod
metadata:
  annotations:
    cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
    quorate.dev/fingerprint: cf86e27f74529472
  labels:
    app.kubernetes.io/instance: demo
    app.kubernetes.io/managed-by: quorate
    app.kubernetes.io/name: etcd
    quorate.dev/cluster: demo
    quorate.dev/cluster-uid: 6d1c0f2e-0000-4000-8000-000000000001
    quorate.dev/member: demo-x4k2p
  name: demo-x4k2p
  namespace: tests
  ownerReferences:
  - apiVersion: quorate.dev/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: EtcdMember
    name: demo-x4k2p
    uid: 6d1c0f2e-0000-4000-8000-000000000002
spec:
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - podAffinityTerm:
          labelSelector:
            matchLabels:
              quorate.dev/cluster: demo
          topologyKey: kubernetes.io/hostname
        weight: 100
  automountServiceAccountToken: false
  containers:
  - command:
    - /quorate/quorate
    - member
    - run
    env:
    - name: QUORATE_MEMBER
      value: "{\"name\":\"demo-x4k2p\",\"uid\":\"6d1c0f2e-0000-4000-8000-000000000002\",\"version\":\"3.6.16\",\"options\":{},\"peerUrl\":\"http://demo-x4k2p.demo-peers.tests.svc.cluster.local:2380\",\"clientUrl\":\"http://demo-x4k2p.demo-peers.tests.svc.cluster.local:2379\",\"peers\":\"demo-peers.tests.svc.cluster.local\",\"started\":false,\"alone\":false}"
    - name: POD_IP
      valueFrom:
        fieldRef:
          apiVersion: v1
          fieldPath: status.podIP
    - name: QUORATE_GOMEMLIMIT_PERCENT
      value: "75"
    image: quay.io/coreos/etcd:v3.6.16
    livenessProbe:
      failureThreshold: 6
      httpGet:
        path: /state
        port: 2382
        scheme: HTTP
      initialDelaySeconds: 60
      periodSeconds: 10
      successThreshold: 1
      timeoutSeconds: 5
    name: etcd
    ports:
    - containerPort: 2379
      name: client
      protocol: TCP
    - containerPort: 2380
      name: peer
      protocol: TCP
    - containerPort: 2381
      name: metrics
      protocol: TCP
    - containerPort: 2382
      name: guard
      protocol: TCP
    readinessProbe:
      failureThreshold: 2
      httpGet:
        path: /ready
        port: 2382
        scheme: HTTP
      periodSeconds: 1
      successThreshold: 1
      timeoutSeconds: 3
    resources:
      requests:
        cpu: 200m
        memory: 128Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
    - mountPath: /var/lib/etcd
      name: data
    - mountPath: /quorate
      name: quorate
  enableServiceLinks: false
  hostname: demo-x4k2p
  initContainers:
  - args:
    - member
    - install
    - --to
    - /program
    image: quorate:dev
    name: guard
    resources:
      limits:
        cpu: 500m
        memory: 64Mi
      requests:
        cpu: 10m
        memory: 16Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
    - mountPath: /program
      name: quorate
  nodeSelector:
    kubernetes.io/os: linux
  readinessGates:
  - conditionType: quorate.dev/in-service
  restartPolicy: Always
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  subdomain: demo-peers
  terminationGracePeriodSeconds: 30
  topologySpreadConstraints:
  - labelSelector:
      matchLabels:
        quorate.dev/cluster: demo
    maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
  - labelSelector:
      matchLabels:
        quorate.dev/cluster: demo
    maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
  volumes:
  - name: data
    persistentVolumeClaim:
      claimName: demo-x4k2p
  - emptyDir:
      sizeLimit: 64Mi
    name: quorate
