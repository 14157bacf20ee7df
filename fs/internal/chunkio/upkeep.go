package chunkio

import "context"

type upkeepKey struct{}

// ForUpkeep marks the calls of Servers that only seal bytes again. No program wants these bytes.
func ForUpkeep(ctx context.Context) context.Context { return context.WithValue(ctx, upkeepKey{}, true) }

// IsUpkeep reports whether ctx stems from ForUpkeep.
func IsUpkeep(ctx context.Context) bool { return ctx.Value(upkeepKey{}) != nil }
