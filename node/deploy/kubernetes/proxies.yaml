# The proxies: clients talk to them at https://starling:8001. They keep no data and pass requests
# on, past nodes that are down.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: starling-proxy
  labels: &labels
    app.kubernetes.io/name: starling
    app.kubernetes.io/component: proxy
spec:
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      # Otherwise the pods get variables such as STARLING_PORT, which are no settings.
      enableServiceLinks: false
      # Longer than timeouts.linger_ms and timeouts.drain_ms together.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: proxy
          image: starling
          args: [proxy, --config, /etc/starling/node.yml]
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
          livenessProbe:
            httpGet:
              path: /health/live
              port: http
              scheme: HTTPS
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /health/ready
              port: http
              scheme: HTTPS
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 500m
              memory: 256Mi
            limits:
              memory: 1Gi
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
        # It remembers who it is and which members there are, until the pod is gone.
        - name: data
          emptyDir: {}
        - name: settings
          configMap:
            name: starling-settings
        - name: secret
          secret:
            secretName: starling
            defaultMode: 0440
---
apiVersion: v1
kind: Service
metadata:
  name: starling
  labels: &labels
    app.kubernetes.io/name: starling
    app.kubernetes.io/component: proxy
spec:
  selector: *labels
  ports:
    - name: http
      port: 8001
      targetPort: http
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: starling-proxy
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: starling
      app.kubernetes.io/component: proxy
