# Three Asterisk pods, each with a Lampfield node as its sidecar.
# See ../manual/containers.md for how to create the secret and the config map.
apiVersion: v1
kind: Service
metadata:
  name: lampfield
spec:
  # A headless service: its name resolves to every pod, including pods that are still starting.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: pbx }
  ports: [{ name: lampfield, port: 4001 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pbx
spec:
  replicas: 3
  serviceName: lampfield
  # Start all pods at once, so that a pod that cannot start does not hold up the others.
  # An update still replaces one pod at a time.
  podManagementPolicy: Parallel
  # Each pod keeps its values, such as night mode and voicemail counts, on a volume of its own.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
  selector:
    matchLabels: { app: pbx }
  template:
    metadata:
      labels: { app: pbx }
    spec:
      securityContext:
        fsGroup: 4001
      # Prefer different machines, so that the cluster survives the loss of one.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: pbx }
      containers:
        # Use your own Asterisk image. Its pjsip.conf needs a UDP transport on port 5060,
        # and the line: #include lampfield/pjsip.conf
        # In a pod without IPv4, it also needs an entityid: see the manual.
        # Under the "restricted" pod standard, it also needs a securityContext like the node's.
        - name: asterisk
          image: asterisk
          volumeMounts:
            - { name: pjsip, mountPath: /etc/asterisk/lampfield, readOnly: true }
      # As a sidecar, the node starts before Asterisk and stops after it.
      initContainers:
        - name: lampfield
          image: lampfield
          restartPolicy: Always
          args: [start, --no-mdns, --peer, lampfield]
          env:
            - { name: LAMPFIELD_KEY_FILE, value: /run/secrets/lampfield/cluster.key }
            # This address accepts both IPv4 and IPv6.
            - { name: LAMPFIELD_HTTP, value: '[::]:8090' }
            - { name: LAMPFIELD_HTTP_TOKEN_FILE, value: /run/secrets/lampfield/token }
            - { name: LAMPFIELD_ASTERISK_MODE, value: bridge }
            - { name: LAMPFIELD_REDUCERS_LATEST, value: 'Custom:night*' }
          securityContext:
            runAsNonRoot: true
            runAsUser: 4001
            runAsGroup: 4001
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            seccompProfile: { type: RuntimeDefault }
          volumeMounts:
            - { name: secret, mountPath: /run/secrets/lampfield, readOnly: true }
            - { name: data, mountPath: /var/lib/lampfield }
          # There is no readiness or liveness probe, because a failure of either would mark the whole pod
          # as not ready, and Asterisk would stop receiving traffic.
          startupProbe:
            httpGet: { path: /readyz, port: 8090 }
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 120
      volumes:
        - name: secret
          # 288 is file mode 0440 in decimal.
          secret: { secretName: lampfield, defaultMode: 288 }
        - name: pjsip
          configMap: { name: lampfield-pjsip }
---
# Let "kubectl drain" evict one pod at a time, so that the others keep serving calls.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pbx
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: pbx }
