# Adds the deprecated fields to the generated messages; deprecated.go explains how they work.
s/^\(func (x \*\(ChunkRow\|KeepAlive\))\) ProtoReflect(/\1 generated(/

/^type ChunkRow struct {$/,/^}$/ {
/^}$/i\
\
// Deprecated: use Synced.\
Settled uint32 `json:"-"`\
decoded struct{ settled uint32 }
}

/^type KeepAlive struct {$/,/^}$/ {
/^}$/i\
\
// Deprecated: use Pending.\
Unsettled uint32 `json:"-"`\
// Deprecated: use Returning.\
Settling bool `json:"-"`\
decoded struct{ unsettled uint32; settling bool }
}
