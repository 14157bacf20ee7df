package events

import (
	"time"

	"lcfs/internal/status"
)

// The levels of the subject "coding". Without shards and without work it has no value.
const (
	toShards = "to shards"
	toCopies = "to copies"
	allCoded = "coded"
	heldUp   = "held up"
)

// addCoding adds the start and the end of a conversion, and what holds it up. Once all due chunks
// are coded, the chunks that become due day by day are no events.
func (f *facts) addCoding() {
	const subject = "coding"
	k, before := &f.Coding, f.known[subject]
	fact := fact{subject: subject, value: before}
	switch {
	case k.On() && k.Hindrance != "":
		fact.value, fact.after = heldUp, time.Minute // a server that restarts is no news here
		fact.event = newEvent("coding-held", "", "", "coding is held up, as %s", k.Hindrance)
	case !k.Counted || k.On() && before == allCoded:
	case k.On() && k.Left > 0:
		fact.value = toShards
		fact.event = newEvent("coding-began", "", k.Code, "chunks become %s shards: %s are due", k.Code, status.Size(k.Left))
	case k.On() && k.Chunks > 0:
		fact.value, fact.after = allCoded, stays
		fact.event = newEvent("coding-ended", "", k.Code, "all chunks that were due are coded: %s in shards, which frees %s",
			status.Size(k.Bytes), status.Size(k.Freed))
	case k.HasShards():
		fact.value = toCopies
		fact.event = newEvent("coding-began", "", "off", "%s in shards become replicas again", status.Size(max(k.Bytes, k.Left)))
	case before == toCopies:
		fact.value = ""
		fact.event = newEvent("coding-ended", "", "off", "all shards have become replicas again")
	default:
		fact.value = ""
	}
	f.list = append(f.list, fact)
}
