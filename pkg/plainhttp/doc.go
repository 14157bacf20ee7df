// Package plainhttp serves HTTP without TLS and without credentials: metrics, health checks,
// profiles, and a master's page for its own machine. Every peer is a stranger there, so all
// processes serve these with the same limits.
package plainhttp
