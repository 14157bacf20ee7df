package consensus

import "github.com/hashicorp/raft"

// AppliedIndex returns the index of the last command that the node has applied, or 0.
func (n *Node) AppliedIndex() uint64 { return n.applier.applied.Load() }

// LogBounds returns the indexes of the first and the last entry in the log, applied or not.
func (n *Node) LogBounds() (first, last uint64) { return n.log.Bounds() }

// ReadCommand reads the command at index from the log, or returns nil if that index holds no
// command. known is false if the log no longer reaches back that far. The bytes are shared with the
// log and must not be changed.
func (n *Node) ReadCommand(index uint64) (command []byte, known bool) {
	first, last := n.log.Bounds()
	if index > last {
		snapshot, _, _ := n.snapshots.nthNewest(0)
		return nil, index > snapshot
	}
	if index < first {
		return nil, false
	}
	var e raft.Log
	if err := n.log.GetLog(index, &e); err != nil {
		return nil, false // trimmed meanwhile, or damaged, which ends this process
	}
	if e.Type != raft.LogCommand {
		return nil, true
	}
	return e.Data, true
}
