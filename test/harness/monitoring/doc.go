// Package monitoring checks that the metrics named in deploy/monitoring and in the docs exist.
package monitoring
