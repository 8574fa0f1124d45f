apiVersion: v1
kind: Secret
metadata:
  name: gitea-db
  labels: {kineshim/database: "true"}
  annotations: {kineshim/database-name: gitea}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: gitea}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: gitea}
spec: {type: NodePort, selector: {app: gitea}, ports: [{port: 3000, nodePort: 30095}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: gitea}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: gitea}}
  template:
    metadata:
      labels: {app: gitea}
      {{- with .Values.recover }}
      annotations: {kineshim/recover: {{ quote . }}}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: 5
      volumes: [{name: files, persistentVolumeClaim: {claimName: gitea}}]
      containers:
      - name: gitea
        image: lab.invalid/gitea:1
        volumeMounts: [{name: files, mountPath: /var/lib/gitea}]
        readinessProbe: {httpGet: {path: /api/healthz, port: 3000}, periodSeconds: 2, timeoutSeconds: 5}
        envFrom: [{secretRef: {name: gitea-db-app}, prefix: db_}]
        env:
        - {name: GITEA_APP_INI, value: /var/lib/gitea/custom/conf/app.ini}
        - {name: GITEA__security__INSTALL_LOCK, value: "true"}
        - {name: GITEA__database__DB_TYPE, value: postgres}
        - {name: GITEA__database__HOST, value: "$(db_host):$(db_port)"}
        - {name: GITEA__database__NAME, value: "$(db_dbname)"}
        - {name: GITEA__database__USER, value: "$(db_username)"}
        - {name: GITEA__database__PASSWD, value: "$(db_password)"}
        - {name: GITEA__database__SSL_MODE, value: require}
        - {name: GITEA__database__MAX_OPEN_CONNS, value: "20"}
