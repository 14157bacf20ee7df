package events

import (
	"slices"
	"strings"

	"lcfs/internal/status"
)

// addOffsite adds whether the runs to each destination succeed. Further good copies are no events.
func (f *facts) addOffsite() {
	for _, o := range f.Offsite {
		fact := fact{subject: "offsite " + o.Address}
		switch {
		case o.Error != "":
			fact.value = "failed"
			fact.event = newEvent("offsite-failed", "", o.Address, "the offsite run to %s has failed: %s", o.Address, o.Error)
		case o.Overdue:
			fact.value = "overdue"
			fact.event = newEvent("offsite-overdue", "", o.Address, "the offsite copy in %s is overdue", o.Address)
		case !o.LastCopy.IsZero():
			fact.value = "copied"
			fact.event = newEvent("offsite-copied", "", o.Address, "%s has a complete offsite copy of %s", o.Address,
				status.Size(o.Bytes))
		}
		f.list = append(f.list, fact, describeLosses(o))
	}
	for _, subject := range f.recordedSubjects("losses") {
		if !slices.ContainsFunc(f.Offsite, func(o status.Offsite) bool { return "losses "+o.Address == subject }) {
			f.list = append(f.list, fact{subject: subject})
		}
	}
	for _, subject := range f.recordedSubjects("offsite") {
		address := strings.TrimPrefix(subject, "offsite ")
		if !slices.ContainsFunc(f.Offsite, func(o status.Offsite) bool { return o.Address == address }) {
			f.list = append(f.list, fact{subject: subject,
				event: newEvent("offsite-removed", "", address, "%s is no longer a destination of offsite copies", address)})
		}
	}
}

func describeLosses(o status.Offsite) fact {
	if !o.HasLosses() {
		return fact{subject: "losses " + o.Address}
	}
	return fact{subject: "losses " + o.Address, value: o.DescribeLosses(),
		event: newEvent("offsite-damaged", "", o.Address, "%s has %s", o.Address, o.DescribeLosses())}
}
