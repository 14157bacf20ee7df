package cli

import (
	"context"
	"time"
)

// Patience is how long a command looks for a cluster.
const Patience = 15 * time.Second

// WithPatience returns a context that ends after Patience.
func WithPatience(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, Patience)
}
