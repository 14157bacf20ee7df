package events

import (
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// duplicateStays is the time within which a new leader hears of a duplicate.
const duplicateStays = 30 * time.Second

const portClosed = "closed"

func portSubject(id lcfs.ServerID) string { return "port " + string(id) }

// PortWasClosed reports whether the last event about a chunkserver's port says that it is closed.
func PortWasClosed(v *state.View, id lcfs.ServerID) bool {
	return v.LastReport(portSubject(id)) == portClosed
}

// addDataPort adds whether all members can connect to a chunkserver. The value stays while that is
// unknown.
func (f *facts) addDataPort(c *status.Chunkserver) {
	fact := fact{subject: portSubject(c.ID)}
	switch {
	case c.State == status.Left:
	case !c.PortsJudged:
		return
	case c.Unreached != nil:
		fact.value = portClosed
		fact.event = newEvent("port-closed", c.ID, c.Addr, "%s", c.Unreached.Describe(c.ID, c.Host, c.Addr))
	default:
		fact.after = stays
		fact.event = newEvent("port-open", c.ID, c.Addr, "%s can be reached at %s again", c.ID, c.Addr)
	}
	f.list = append(f.list, fact)
}

// addDuplicate adds whether a second process has the identity of a server. other may be nil.
func (f *facts) addDuplicate(id lcfs.ServerID, host, addr string, other *status.Duplicate) {
	fact := fact{subject: "duplicate " + string(id), after: duplicateStays,
		event: newEvent("duplicate-gone", id, "", "%s no longer runs twice", id)}
	if other != nil {
		fact.value, fact.after = "running", 0
		fact.event = newEvent("duplicate-found", id, other.Addr, "%s", other.Describe(id, host, addr))
	}
	f.list = append(f.list, fact)
}
