// Standin replaces the CSI sidecars in the cluster of 'scripts/soak kubernetes', because neither
// Debian nor conda-forge has them. The first argument names the sidecar. The program registers the
// driver with the kubelet, and creates, clones, expands and deletes volumes, one at a time. It
// takes no snapshots, elects no leader, and proves nothing about the rights or the flags that the
// real sidecars need.
package main
