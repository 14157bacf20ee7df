package state

import (
	"fmt"
	"strings"

	"lcfs/pkg/lcfs"
)

// amountOf reads "BYTES/FILES".
func amountOf(text string) lcfs.Amount {
	if text == "" {
		return lcfs.Amount{}
	}
	var a lcfs.Amount
	if _, err := fmt.Sscanf(text, "%d/%d", &a.Bytes, &a.Files); err != nil {
		panic(err)
	}
	return a
}

// projectCommand reads "SESSION WORD PROJECT …". In a reservation, a missing need equals keep, and
// a missing want equals need.
func projectCommand(f []string, opt map[string]string) Command {
	id := lcfs.ProjectID(atoi(f[2]))
	switch f[1] {
	case "project":
		return &CreateProject{ID: id}
	case "delete":
		return &DeleteProject{id}
	case "reserve":
		k := &ReserveRoom{Project: id, Keep: amountOf(opt["keep"]), Need: amountOf(opt["need"])}
		if opt["need"] == "" {
			k.Need = k.Keep
		}
		if k.Want = amountOf(opt["want"]); opt["want"] == "" {
			k.Want = k.Need
		}
		if opt["overdraw"] != "" {
			return &OverdrawRoom{*k}
		}
		return k
	}
	k := &SetProject{ID: id, Quota: amountOf(opt["quota"]), Label: strings.ReplaceAll(opt["label"], `\n`, "\n")}
	if opt["quota"] != "" {
		k.Parts |= PartBytes | PartFiles
	}
	if opt["label"] != "" {
		k.Parts |= PartLabel
	}
	return k
}

// parseExpire reads "expire SESSION PROJECT [late=1]".
func (s *scripter) parseExpire(f []string, late uint64) Command {
	k := &ExpireReservation{}
	s.m.View(func(v *View) { k.Reservation, _ = v.r.reservation(lcfs.ProjectID(atoi(f[2])), sidOf(f[1])) })
	k.Renewed -= int64(late)
	return k
}

func describeAmount(a lcfs.Amount) string { return fmt.Sprintf("%d/%d", a.Bytes, a.Files) }

func describeProject(p Project) string {
	out := fmt.Sprintf("project %d in=%d top=%d quota=%s used=%s reserved=%s", uint64(p.ID), uint64(p.Outer), p.Top,
		describeAmount(p.Quota), describeAmount(p.Used), describeAmount(p.Reserved))
	if p.Label != "" {
		out += " label=" + p.Label
	}
	if p.Deleted {
		out += " deleted"
	}
	return out
}

func describeReservation(r Reservation) string {
	return fmt.Sprintf("reservation of %c in %d: %s", r.Session[0], uint64(r.Project), describeAmount(r.Held))
}
