# stt-worker.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: stt-worker
spec:
  serviceName: stt-worker
  replicas: 2
  selector:
    matchLabels: {app: stt-worker}
  template:
    metadata:
      labels: {app: stt-worker}
    spec:
      securityContext:
        runAsUser: 12345
        runAsNonRoot: true
        fsGroup: 12345
        fsGroupChangePolicy: OnRootMismatch  # avoids a recursive chown at every startup
      containers:
        - name: worker
          image: registry.example/stt-worker
          securityContext: {readOnlyRootFilesystem: true}
          env:
            - {name: TARS_SETTINGS_BROKER, value: "mqtt://broker:1883"}
            - {name: TARS_SETTINGS_FLEET_KEY, value: /run/keys/fleet.key}
            - {name: TARS_SETTINGS_STATE_DIR, value: /state/tars-settings}
          volumeMounts:
            - {name: keys, mountPath: /run/keys, readOnly: true}
            - {name: state, mountPath: /state}
      volumes:
        - name: keys
          secret: {secretName: stt-worker}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Mi}}
