apiVersion: v2
name: lcfs
description: The CSI driver of lcfs, an encrypted distributed filesystem
type: application
version: 0.7.0
kubeVersion: ">= 1.29.0-0"
