// Package access decides who belongs to the cluster, and issues the certificates that prove it.
//
//   - Gate (gate.go) checks every connection and call against the state. A certificate is valid for
//     years and cannot be revoked. The gate therefore refuses a member that has left the cluster,
//     and ends that member's connections within a second.
//   - Authority (authority.go) holds the cluster's opened secrets and renews this master's own
//     certificate. Every master has one, since a master needs the secrets without leading.
//   - Issuer exists for one term of the leader. It makes tokens and enrols machines (enrol.go),
//     renews their certificates (renew.go), and replaces the authority (replace.go).
//
// A peer without a certificate reaches a separate gRPC server, which offers only enrolment. Package
// admin decides which member may make which administrative call.
//
// # Goroutines and locks
//
// The package starts no goroutines; package master runs Gate.Watch and Authority.KeepRenewed. The
// locks are taken in this order: Issuer.replacing, Issuer.issuing, Authority.mu, Gate.mu.
package access
