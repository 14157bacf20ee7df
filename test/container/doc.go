// Package container tests the container image. It types docs/gateways/containers.md, word for word,
// on a machine of test/harness/machine that has Debian's podman and docker-compose, and then stops
// and kills the containers.
package container
