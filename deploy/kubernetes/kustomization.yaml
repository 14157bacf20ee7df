# The CSI driver of lcfs. docs/gateways/kubernetes.md says how to install it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
images:
  - name: lcfs
    newName: registry.example.com/lcfs # where you have put the image
    newTag: VERSION # the tag that scripts/image prints; the package's copy of this file has it
resources:
  - driver.yaml
  - rbac.yaml
  - controller.yaml
  - node.yaml
  - mount.yaml # leave this out if the nodes mount by themselves
  - storageclass.yaml
