apiVersion: 1
providers:
- name: TimCluster
  type: file
  options: {path: /dashboards}
