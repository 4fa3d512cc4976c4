# The nodes: pods with a volume each, which keep their names.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: starling
  labels: &labels
    app.kubernetes.io/name: starling
    app.kubernetes.io/component: node
spec:
  serviceName: starling-nodes
  # No replicas: numbers.yaml sets them. Each apply would set a number that stands here, and the
  # nodes beyond it would move their data away.
  selector:
    matchLabels: *labels
  # The first pod is ready only after the others have started: they form the cluster together.
  podManagementPolicy: Parallel
  # An update restarts one pod at a time. In this time the others hand over what it has missed.
  minReadySeconds: 30
  template:
    metadata:
      labels: *labels
    spec:
      serviceAccountName: starling-nodes
      # Otherwise the pods get variables such as STARLING_PORT, which are no settings.
      enableServiceLinks: false
      # A pod that leaves the cluster gives its data away before it stops: see pre-stop.
      terminationGracePeriodSeconds: 86400
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        # Two pods on one machine fail together.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: *labels
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: node
          image: starling
          args: [serve, --config, /etc/starling/node.yml]
          env:
            - name: STARLING_NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Keeps the clusters of two namespaces apart. Nodes and proxies need the same value.
            - name: STARLING_CLUSTER_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Kubernetes sets this label since release 1.35. Without it all pods are in one zone.
            - name: STARLING_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            # Not a name: the DNS server may know a new pod only after a while. With IPv6, write
            # "[$(POD_IP)]:8001".
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: STARLING_ADVERTISE__HTTP
              value: $(POD_IP):8001
            - name: STARLING_ADVERTISE__RPC
              value: $(POD_IP):7001
            # Here and not in node.yml, so that commands in the pod find it too.
            - name: STARLING_SECRET_FILE
              value: /run/secrets/starling/secret
          ports:
            - name: http
              containerPort: 8001
            - name: rpc
              containerPort: 7001
            - name: gossip
              containerPort: 7001
              protocol: UDP
          # A start reads the commit log first, which may be long.
          startupProbe:
            httpGet: &live
              path: /health/live
              port: http
              scheme: HTTPS
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: *live
            timeoutSeconds: 5
            failureThreshold: 6
            # A node that hangs gives nothing away.
            terminationGracePeriodSeconds: 60
          # Ready: it serves, and what it holds has been compared with the other replicas.
          readinessProbe:
            httpGet:
              path: /health/ready
              port: http
              scheme: HTTPS
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command: [/bin/sh, /etc/starling/pre-stop]
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: settings
              mountPath: /etc/starling
            - name: secret
              mountPath: /run/secrets/starling
      volumes:
        - name: settings
          configMap:
            name: starling-settings
        - name: secret
          secret:
            secretName: starling
            # Root owns the file, and the pod's group reads it. No one else may.
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
# The name starling-nodes, through which the nodes find each other. They need it before they are
# ready.
apiVersion: v1
kind: Service
metadata:
  name: starling-nodes
  labels: &labels
    app.kubernetes.io/name: starling
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - name: rpc
      port: 7001
    - name: gossip
      port: 7001
      protocol: UDP
---
# Two of three copies answer requests, so work on the machines may take one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: starling-nodes
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: starling
      app.kubernetes.io/component: node
