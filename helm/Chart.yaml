apiVersion: v2
name: wallaby
description: A Wallaby cluster for fault-tolerant hyperparameter optimisation
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.25.0-0"
