# Each case begins with this file. It gives the case a namespace of its own, and leaves the cluster as
# the next case needs it, also after a fault.
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

namespace=case-$RANDOM
k() { kubectl -n $namespace "$@"; }
clean_up() {
  trap - ERR
  set +e
  jobs -p | xargs -r kill
  ip link set servers up
  kubectl uncordon node
  undo
  k delete statefulset,pod --all --timeout=3m || fault "the pods cannot be deleted"
  kubectl delete namespace $namespace --wait=false
}
undo() { :; } # a case may replace this function
trap clean_up EXIT
await_driver
kubectl create namespace $namespace
await 120 k get serviceaccount default

# claim NAME [FILTER] and pod NAME CLAIM [FILTER] create an object. FILTER is for jq, and changes the
# object's spec. The pod has the claim at /data.
claim() {
  jq -n --arg name "$1" '{apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: {name: $name}, spec: ({
    storageClassName: "lcfs", accessModes: ["ReadWriteMany"], resources: {requests: {storage: "1Gi"}}} | '"${2:-.}"')}' |
    k create -f -
}
pod() {
  jq -n --arg name "$1" --arg claim "$2" '{apiVersion: "v1", kind: "Pod", metadata: {name: $name}, spec: ({
    terminationGracePeriodSeconds: 1, securityContext: {runAsUser: 1000, runAsGroup: 1000},
    containers: [{name: "shell", image: "localhost/busybox:1", command: ["sh", "-c", "trap exit TERM; sleep 86400 & wait"],
      volumeMounts: [{name: "data", mountPath: "/data"}]}],
    volumes: [{name: "data", persistentVolumeClaim: {claimName: $claim}}]} | '"${3:-.}"')}' | k create -f -
}
ready() { k wait --for=condition=Ready --timeout=150s "${@/#/pod/}" || fault "the pods $* do not start"; }
remove() { k delete --timeout=3m pod "$@" || fault "the pods $* cannot be deleted"; }
run() { k exec "$1" -- sh -ec "$2"; }

# has_warning POD REGEXP tells whether the kubelet has given this reason for a failed mount.
has_warning() { k get events --field-selector "reason=FailedMount,involvedObject.name=$1" -o jsonpath='{..message}' | grep -E "$2"; }

volume_of() { k get pvc "$1" -o jsonpath='{.spec.volumeName}'; }

# files CLAIM prints where the creator's mount shows the files of a claim.
files() { echo "/mnt/team/kubernetes/volumes/$(volume_of "$1")/data"; }
is_gone() { [ -z "$(k get --ignore-not-found -o name "$@" 2>&1)" ]; }
is_unpublished() { ! grep -F "/volumes/$1/" /proc/self/mountinfo; }
has_lines() { [ "$(wc -l <"$2")" -ge "$1" ]; }
