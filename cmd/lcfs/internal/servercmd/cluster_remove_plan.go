package servercmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// removal is the plan of 'lcfs cluster remove', and its JSON.
type removal struct {
	Machine string `json:"machine"`
	// Servers has the master last: the command may be talking to it, and it must stay if the drain
	// of the chunkserver fails.
	Servers   []removalStep `json:"servers"`
	Remaining []string      `json:"remaining"` // the administrator's next steps
	risk      string
	warnings  []string // for the plan
	fewer     bool     // chunks keep fewer replicas than they want
}

type removalStep struct {
	Name        string `json:"name"`
	Role        string `json:"role"`
	Action      string `json:"action"`
	Lost        uint64 `json:"lost"` // chunks
	description string
}

const (
	actionDrain  = "drain"
	actionRemove = "remove"
)

// planRemoval decides how each server of a machine leaves. The leader checks each step again; the
// checks here keep the command from stopping halfway.
func planRemoval(s *status.Cluster, name string, force bool) (*removal, error) {
	r := &removal{Machine: name, Servers: []removalStep{}, risk: "This cannot be undone."}
	on, certain := s.FindServersOn(name)
	switch {
	case len(on) == 0 && len(s.FindLeftOn(name)) == 0:
		return nil, explainUnknownMachine(s, name)
	case len(on) > 0 && !certain:
		return nil, explainAmbiguousMachine(on)
	}
	r.advise("To delete its data, or to let it join again, run 'sudo lcfs cluster leave' on %s.", name)
	for _, p := range slices.Backward(on) { // the refusal of a master is the graver one
		step := removalStep{Name: string(p.ID), Role: p.Role.String(), Action: actionDrain}
		if p.State == status.Dead {
			step.Action = actionRemove
		}
		var err error
		if p.Role == lcfs.RoleMaster {
			step.description, err = r.planMaster(s, p)
		} else {
			step.description, err = r.planChunkserver(s, p, force)
		}
		if err != nil {
			return nil, err
		}
		r.Servers = slices.Insert(r.Servers, 0, step)
	}
	r.planClients(s, on)
	r.advise("If %s has a key of the volume of its own, take that out: see 'lcfs key list' and 'lcfs key remove'.", name)
	return r, nil
}

// planClients shuts out the clients that have joined with the machine's servers. A mount that only
// bears the machine's name may be on any machine, and stays.
func (r *removal) planClients(s *status.Cluster, on []status.Placement) {
	var going []lcfs.ServerID
	for _, p := range on {
		going = append(going, p.ID)
	}
	if len(on) == 0 { // an earlier run may have ended behind the chunkserver
		going = s.FindLeftOn(r.Machine)
	}
	goes := func(id lcfs.ServerID) bool { return slices.Contains(going, id) }
	out := map[string]bool{}
	for _, c := range s.ServerClients {
		stays := func(p status.Placement) bool { return slices.Contains(c.Servers, p.ID) && !goes(p.ID) }
		if !slices.ContainsFunc(c.Servers, goes) || slices.ContainsFunc(s.ListPlacements(), stays) {
			continue
		}
		out[string(c.ID)] = true
		at := len(r.Servers)
		if at > 0 && r.Servers[at-1].Role == lcfs.RoleMaster.String() {
			at--
		}
		r.Servers = slices.Insert(r.Servers, at, removalStep{Name: string(c.ID), Role: lcfs.RoleClient.String(),
			Action: actionRemove, description: fmt.Sprintf("%s, its identity for mounts, is shut out.", c.ID)})
		if c.MadeVolume {
			r.warn("The machine has the key that made the volume. Only that key, or a copy of it, lets machines in.")
			r.advise("If no other machine has the key that made the volume, give it to one with 'lcfs key recovery' and "+
				"'lcfs key restore', or run 'lcfs mount --join - DIR' on %s with a new token.", r.Machine)
			r.advise("If somebody else may read that key on %s, a new authority is not enough: copy the files to a new "+
				"volume, because that key cannot be removed.", r.Machine)
		}
	}
	for _, m := range s.Mounts {
		if out[m.Client] {
			r.warn("The mount %s ends, and loses data that is not synced: unmount it first if you can.", m.Place())
		} else if strings.EqualFold(m.Host, r.Machine) {
			r.advise("The mount %s stays, as only its name ties it to the machine: 'lcfs server remove %s' shuts it out.",
				m.Place(), m.Client)
		}
	}
}

func (r *removal) warn(format string, args ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, args...))
}

func (r *removal) advise(format string, args ...any) {
	r.Remaining = append(r.Remaining, fmt.Sprintf(format, args...))
}

// planMaster describes how a master leaves, or refuses if the cluster would stop.
func (r *removal) planMaster(s *status.Cluster, p status.Placement) (string, error) {
	stay, run := s.CountOtherVoters(p.ID)
	switch {
	case len(s.Masters) == 1:
		return "", lcfs.WithRemedy(errors.New("it has the only master, and without that all files are lost"),
			"join another machine first; to destroy the cluster, see 'lcfs cluster leave --help'")
	case stay == 0 && slices.ContainsFunc(s.Masters, func(m status.Master) bool { return m.AwaitsThird && m.Alive }):
		// that master gets its vote in the drain
	case run <= stay/2:
		return "", lcfs.WithRemedy(fmt.Errorf("without %s, the masters that run would be no majority", p.ID),
			"start the dead masters first, or remove their machines")
	}
	if left := len(s.Masters) - 1; left < 3 {
		r.risk += " Afterwards the cluster stops if a master fails."
		r.advise("The cluster has %s, and needs three to survive a failure: run 'lcfs token create' on a master, and "+
			"'sudo lcfs cluster join' on a new machine or on one without a master.", units.Count(left, "master"))
	}
	r.advise("If somebody else may read the disk of %s, run 'lcfs authority replace'.", r.Machine)
	switch {
	case p.State == status.Dead:
		return fmt.Sprintf("%s is dead, and is shut out at once.", p.ID), nil
	case p.ID == s.Leader():
		return fmt.Sprintf("%s lets another master lead, and leaves.", p.ID), nil
	}
	return fmt.Sprintf("%s leaves the masters.", p.ID), nil
}

// planChunkserver describes how a chunkserver leaves, or refuses if its chunks need it.
func (r *removal) planChunkserver(s *status.Cluster, p status.Placement, force bool) (string, error) {
	groups := s.Chunks.ByWanted()
	others, wanted := 0, max(s.Chunks.Wanted, groups[len(groups)-1].Wanted)
	for _, c := range s.Chunkservers {
		if c.ID != p.ID && (c.State == status.Alive || c.State == status.Draining) {
			others++
		}
	}
	if others < wanted {
		r.advise("Chunks want %s, and the cluster has %s: add a machine with 'lcfs cluster join'.",
			units.Count(wanted, "replica"), units.Count(others, "live chunkserver"))
	}
	if p.State != status.Dead {
		if others == 0 {
			return "", lcfs.WithRemedy(fmt.Errorf("no other chunkserver is alive to take the chunks of %s", p.ID),
				"first add a machine with 'lcfs cluster join'")
		}
		if r.fewer = others < wanted; r.fewer {
			r.warn("Chunks keep only %d of their %d replicas, until another machine joins.", others, wanted)
		}
		return fmt.Sprintf("%s leaves once the other chunkservers have all its chunks.", p.ID), nil
	}
	// A replica on another dead server does not count, as that server may never come back.
	if len(s.Chunks.ByReplicas) == 0 || s.Chunks.ByReplicas[0] > 0 {
		if !force {
			return "", lcfs.WithRemedy(fmt.Errorf("some chunks have no live replica, and %s may have their last one", p.ID),
				"start the dead chunkservers, or give up the files of these chunks with --force")
		}
		r.risk += " Files whose last replica is on this machine are lost."
	}
	return fmt.Sprintf("%s is dead, and is shut out at once. Its chunks are repaired from other replicas.", p.ID), nil
}

// explainUnknownMachine names the machine or the command that the administrator may have meant.
func explainUnknownMachine(s *status.Cluster, name string) error {
	shorten := func(host string) string { return strings.ToLower(strings.SplitN(host, ".", 2)[0]) }
	var machines []string
	meant := ""
	for _, p := range s.ListPlacements() {
		machine := cmp.Or(p.Host, p.Address)
		if strings.EqualFold(name, string(p.ID)) {
			remedy := fmt.Sprintf("'lcfs drain %s' takes out this server alone", p.ID)
			if _, certain := s.FindServersOn(machine); certain {
				remedy = "run " + cli.QuoteCommand("lcfs cluster remove", machine) + " for its machine; " + remedy
			}
			return lcfs.WithRemedy(errors.New("that is the name of a server"), "%s", remedy)
		}
		if p.Host != "" && shorten(p.Host) == shorten(name) {
			meant = p.Host
		}
		if machine != "" && !slices.Contains(machines, machine) {
			machines = append(machines, machine)
		}
	}
	const forKey = "'lcfs key remove LABEL' takes out a machine that only mounts"
	isThere := func(m status.Mount) bool { return strings.EqualFold(m.Host, name) || m.Client == name }
	if slices.ContainsFunc(s.Mounts, isThere) {
		return lcfs.WithRemedy(errors.New("it has no server"), forKey+", and 'lcfs key list' has the labels")
	}
	unknown := errors.New("no server of the cluster is on such a machine")
	if meant != "" {
		return lcfs.WithRemedy(unknown, "did you mean %s?", cli.QuoteCommand("lcfs cluster remove", meant))
	}
	return lcfs.WithRemedy(unknown, "%s (%s)", cli.SuggestName(name, machines), forKey)
}

func explainAmbiguousMachine(on []status.Placement) error {
	var servers []string
	remedy := "take each server out with 'lcfs drain SERVER', or a dead one with 'lcfs server remove SERVER'"
	for _, p := range on {
		servers = append(servers, fmt.Sprintf("%s at %s (%s)", p.ID, p.Address, p.State))
	}
	if slices.ContainsFunc(on, func(p status.Placement) bool { return p.Address != on[0].Address }) {
		remedy = "give the address instead, or " + remedy
	}
	return lcfs.WithRemedy(fmt.Errorf("the name may stand for several machines, with %s", strings.Join(servers, ", ")),
		"%s", remedy)
}
