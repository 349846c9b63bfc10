# Gives the nodes and the operator the labels that the dashboard needs.
global:
  scrape_interval: 5s
scrape_configs:
- job_name: tim-node
  kubernetes_sd_configs:
  - role: pod
    namespaces: {own_namespace: true}
    selectors: [{role: pod, label: "app.kubernetes.io/name=tim,app.kubernetes.io/component=node"}]
  relabel_configs:
  - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: admin, action: keep}
  - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
  - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
  - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance], target_label: timcluster}
- job_name: tim-operator
  kubernetes_sd_configs:
  - role: pod
    namespaces: {own_namespace: true}
    selectors: [{role: pod, label: app.kubernetes.io/name=tim-operator}]
  relabel_configs:
  - {source_labels: [__meta_kubernetes_pod_container_port_number], regex: "8080", action: keep}
  - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
