// Package embedded forwards to lcfs/embedded, so that programs which import this older path still
// build.
//
// Deprecated: import lcfs/embedded.
package embedded

import (
	"context"

	"lcfs/embedded"
)

// Config configures an embedded cluster.
//
// Deprecated: use embedded.Config of lcfs/embedded.
type Config = embedded.Config

// Cluster is a running cluster.
//
// Deprecated: use embedded.Cluster of lcfs/embedded.
type Cluster = embedded.Cluster

// Start starts the cluster in cfg.Dir.
//
// Deprecated: use embedded.Start of lcfs/embedded.
func Start(ctx context.Context, cfg Config) (*Cluster, error) { return embedded.Start(ctx, cfg) }
