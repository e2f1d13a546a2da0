# Instead of scaling policies: Kubernetes' own autoscaler on a metric of the nodes, by way of Prometheus and its adapter.
# It only adds nodes, since it would end one without decommissioning it.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: phantomdb
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: phantomdb }
  minReplicas: 3
  maxReplicas: 9
  metrics:
    - type: Pods
      pods:
        metric: { name: phantomdb_node_cpu_ratio }
        target: { type: AverageValue, averageValue: 700m }
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 120
      policies:
        - { type: Pods, value: 2, periodSeconds: 300 }
    scaleDown:
      selectPolicy: Disabled
---
# For prometheus-adapter's --config: makes each phantomdb_node_… a custom metric of its pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: phantomdb-adapter-rules
  namespace: monitoring
data:
  config.yaml: |
    rules:
      - seriesQuery: '{__name__=~"phantomdb_node_.*", namespace!="", pod!=""}'
        resources:
          overrides:
            namespace: { resource: namespace }
            pod: { resource: pod }
        metricsQuery: 'avg(avg_over_time(<<.Series>>{<<.LabelMatchers>>}[2m])) by (<<.GroupBy>>)'
