// Package gateways tests the pages on S3, SMB and NFS. Each test types the commands of its page,
// word for word, on machines of test/machine, and then uses the real server with real clients. All
// tests share one Debian image, so no server starts on the host.
package gateways
