package term

import (
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// ClusterAtLeast reports whether the cluster has this version, so that the log may contain its
// commands. If the recorded version is lower, ClusterAtLeast first tries RaiseVersion, and so may
// wait for the other masters.
func (t *Term) ClusterAtLeast(want state.ClusterVersion) bool {
	if t.clusterVersion() >= want {
		return true
	}
	t.RaiseVersion()
	return t.clusterVersion() >= want
}

// ClusterReaches is ClusterAtLeast for an operator's command, which must not fail by chance. If
// another call is asking the masters, ClusterReaches waits for that call.
func (t *Term) ClusterReaches(want state.ClusterVersion) bool {
	if t.ClusterAtLeast(want) {
		return true
	}
	t.raising.Lock()
	defer t.raising.Unlock()
	return t.clusterVersion() >= want
}

// OlderMaster names the master that has last kept the cluster version from rising.
func (t *Term) OlderMaster() string {
	if id := t.older.Load(); id != nil {
		return string(*id)
	}
	return "a master"
}

// RaiseVersion raises the cluster version to the highest that all masters support. It does nothing
// if a master does not answer, or while another call is asking the masters.
func (t *Term) RaiseVersion() {
	if !t.raising.TryLock() {
		return
	}
	defer t.raising.Unlock()
	recorded := t.clusterVersion()
	if common := t.commonVersion(recorded); common > recorded {
		if _, err := t.Propose(state.RaiseTo(common)); err != nil {
			t.Log.Debug("the cluster version is not raised", "err", err)
		}
	}
}

// commonVersion asks the other masters for the highest version that all of them support. It stops
// and returns recorded as soon as a master supports no more than that, or does not answer.
func (t *Term) commonVersion(recorded state.ClusterVersion) state.ClusterVersion {
	common := state.NewestVersion
	if common <= recorded {
		return recorded
	}
	var servers []state.Server
	t.View(func(v *state.View) { servers = v.Servers() })
	for _, s := range servers {
		if s.Role != lcfs.RoleMaster || s.ID == t.ID || s.State == state.ServerLeft || s.State == state.ServerEnrolled {
			continue
		}
		reply, err := t.Ask(t.ctx, s.ID)
		common = state.ClusterVersion(min(uint32(common), reply.GetNewest()))
		if err != nil || common <= recorded {
			t.Log.Debug("a master is older, or does not answer", "addr", s.Addr, "err", err)
			t.older.Store(&s.ID)
			return recorded
		}
	}
	return common
}

func (t *Term) clusterVersion() (version state.ClusterVersion) {
	t.View(func(v *state.View) { version = v.ClusterVersion() })
	return version
}
