// Package attack tests a cluster of real processes against the attackers of the threat model. It
// searches the servers' disks and the network traffic for plaintext, and connects to every port
// without valid credentials. docs/internals/THREAT-MODEL.md lists the tests for each guarantee.
package attack
