// Package csi tests `lcfs csi` as a container orchestrator uses it: through its socket, with real
// processes and kernel mounts. TestSanity runs csi-sanity, the test suite of Kubernetes for CSI
// drivers. The other tests check what happens to files, and what a killed driver leaves behind. No
// test runs Kubernetes itself.
//
// The tests share one cluster and run one after another: a forked process has copies of all open
// files, which would keep the target of another test busy. All targets lie in one tmpfs. A guard
// process unmounts that when the test's process ends, however it ends.
package csi
