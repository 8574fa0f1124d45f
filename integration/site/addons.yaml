# Traefik and CoreDNS, configured as in k3s after shimctl workloads enable, but without Traefik's own resources.
# The Services' external address does ServiceLB's job.
apiVersion: v1
kind: ServiceAccount
metadata: {name: addons}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: addons}
rules:
- apiGroups: ["", discovery.k8s.io, networking.k8s.io]
  resources: [configmaps, endpoints, endpointslices, ingressclasses, ingresses, namespaces, nodes, pods, secrets, services]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: addons}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: addons}
subjects: [{kind: ServiceAccount, name: addons, namespace: default}]
---
apiVersion: v1
kind: Service
metadata: {name: traefik}
spec: {selector: {app: traefik}, externalIPs: [192.168.1.50], ports: [{port: 80, targetPort: 8000}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: traefik}
spec:
  replicas: 2
  selector: {matchLabels: {app: traefik}}
  template:
    metadata: {labels: {app: traefik}}
    spec:
      serviceAccountName: addons
      terminationGracePeriodSeconds: 1
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor,
        labelSelector: {matchLabels: {app: traefik}}}
      volumes:
      - {name: programs, hostPath: {path: /lab/files/addons}}
      - {name: lib, hostPath: {path: /usr/lib}} # conda-forge's build needs the dynamic loader
      - {name: lib64, hostPath: {path: /usr/lib64, type: DirectoryOrCreate}}
      containers:
      - name: main
        image: lab.invalid/busybox:1
        volumeMounts:
        - {name: programs, mountPath: /addons, readOnly: true}
        - {name: lib, mountPath: /lib, readOnly: true}
        - {name: lib64, mountPath: /lib64, readOnly: true}
        command: [/addons/traefik]
        args:
        - --entryPoints.metrics.address=:9100/tcp
        - --entryPoints.traefik.address=:8080/tcp
        - --entryPoints.web.address=:8000/tcp
        - --ping=true
        - --metrics.prometheus=true
        - --metrics.prometheus.entrypoint=metrics
        - --providers.kubernetesingress
        - --providers.kubernetesingress.allowEmptyServices=true
        - --providers.providersThrottleDuration=100ms
        - --global.checkNewVersion=false
        - --log.level=INFO
        readinessProbe: {httpGet: {path: /ping, port: 8080}, initialDelaySeconds: 2, periodSeconds: 10, timeoutSeconds: 2}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  rules:
  - {host: web, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}
  - {host: till, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: till, port: {number: 80}}}}]}}
  - {host: db, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: db, port: {number: 80}}}}]}}
---
apiVersion: v1
kind: Service
metadata: {name: till-pods}
spec: {clusterIP: None, selector: {app: till}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: coredns}
spec: {selector: {app: coredns}, externalIPs: [192.168.1.50], ports: [{port: 53}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns}
data:
  Corefile: |
    .:53 {
        errors
        ready
        kubernetes cluster.local in-addr.arpa ip6.arpa {
            pods insecure
        }
        cache 30
        loadbalance
    }
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: coredns}
spec:
  replicas: 2
  selector: {matchLabels: {app: coredns}}
  template:
    metadata: {labels: {app: coredns}}
    spec:
      serviceAccountName: addons
      terminationGracePeriodSeconds: 1
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor,
        labelSelector: {matchLabels: {app: coredns}}}
      volumes: [{name: programs, hostPath: {path: /lab/files/addons}}, {name: config, configMap: {name: coredns}}]
      containers:
      - name: main
        image: lab.invalid/busybox:1
        volumeMounts: [{name: programs, mountPath: /addons, readOnly: true}, {name: config, mountPath: /etc/coredns}]
        command: [/addons/coredns, -conf, /etc/coredns/Corefile]
        readinessProbe: {httpGet: {path: /ready, port: 8181}, periodSeconds: 2}
