package metadata

import (
	"errors"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

var (
	errOther   = errors.New("the record of another one")
	errOlder   = errors.New("the masters have an older record than before")
	errRefused = errors.New("the record of a change that was refused")
	errOldKey  = errors.New("the record has an older key than it had")
)

// refuseContradiction compares a record, read at moment at, with the masters' earlier answers in
// this session. If they conflict, the masters have gone back to an earlier state or are lying, and
// their answers will no longer match the cache. So refuseContradiction returns an error and ends
// the session; the next session begins with an empty cache. own is a node that the caller keeps
// busy, or nil.
func (c *cache) refuseContradiction(rec *meta.Inode, at uint64, own *Node) error {
	n := c.nodes[rec.Ino]
	if n == nil || n.gone {
		return nil
	}
	var why error
	switch idle := n == own || n.hasNoPendingChanges(); {
	case n.Rec.FID != rec.FID:
		why = errOther
	case rec.V < n.told && at > n.toldAt:
		why = errOlder
	case idle && rec.V == n.Rec.V && (rec.SID != n.Rec.SID || rec.Seq != n.Rec.Seq):
		why = errRefused
	case idle && rec.V >= n.Rec.V && rec.E < n.Rec.E:
		why = errOldKey
	default:
		return nil
	}
	err := &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Ino: rec.Ino, Err: why}
	c.endSession(err)
	return err
}

// endSession restarts the session, because the masters' answers in it cannot be trusted.
func (c *cache) endSession(why error) {
	if !c.contradicted {
		c.contradicted = true
		c.restart(why)
	}
}

// checkRefusalRecords looks for contradictions among records that came with a refusal.
func (c *cache) checkRefusalRecords(rows *wire.Rows, at uint64) {
	for _, b := range rows.GetInodes() {
		if rec, err := meta.ParseInode(b); err == nil && c.refuseContradiction(&rec, at, nil) != nil {
			return
		}
	}
}
