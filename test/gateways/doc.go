// Package gateways tests the pages on S3, SMB, NFS and Kubernetes. Each test types the commands of
// its page, word for word, on machines of test/harness/machine, and then uses the real server with
// real clients. Only Kubernetes is missing: its test runs the containers of the manifests by
// itself. All tests share one Debian image, so no server starts on the host.
package gateways
