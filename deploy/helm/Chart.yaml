apiVersion: v2
name: distributed
description: A strongly consistent, transactional key-value store
type: application
version: 0.15.0
appVersion: 0.15.0
# A node's id is the label apps.kubernetes.io/pod-index, which pods have from this version on.
kubeVersion: '>=1.28.0-0'
