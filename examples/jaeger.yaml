# A Jaeger that keeps recent traces in memory, for docs/start/first-trace.md. It has no authentication.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: jaeger
spec:
  selector:
    matchLabels: {app: jaeger}
  template:
    metadata:
      labels: {app: jaeger}
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: jaeger
          image: jaegertracing/all-in-one:1.62.0
          args: [--memory.max-traces=100000, --collector.otlp.enabled, "--collector.otlp.http.host-port=:4318"]
          readinessProbe:
            tcpSocket: {port: 4318}
            periodSeconds: 2
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
---
apiVersion: v1
kind: Service
metadata:
  name: jaeger
spec:
  selector: {app: jaeger}
  ports:
    - {name: otlp, port: 4318}
    - {name: ui, port: 16686}
---
# Lets all pods send spans, also in a cluster that denies traffic by default.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: jaeger
spec:
  podSelector:
    matchLabels: {app: jaeger}
  ingress:
    - ports: [{protocol: TCP, port: 4318}]
