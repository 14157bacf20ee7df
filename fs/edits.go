package fs

import "lcfs/fs/internal/edits"

func (v *Volume) newEditReader() *edits.Reader { return edits.NewReader(v.session, v.chunks.ring) }
