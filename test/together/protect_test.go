package together

import "bytes"

// protectSnapshots turns the protection on, mostly for the next actions, too. It also stops the
// schedule, and starts it again as the status advises.
func (r *rig) protectSnapshots() {
	check := r.beginProtection()
	r.lcfs("snapshot", "schedule", "off")
	r.followAdvice()
	if out, err := r.run("snapshot", "schedule"); !bytes.Contains(out, []byte("hourly=24")) {
		r.Fatalf("after the advice, the schedule is %s (%v)", out, err)
	}
	check()
	r.lcfs("set", "protect="+chooseOne(r, "off", "1d", "30d"))
}

// beginProtection protects the scheduled snapshots. check ends the test if there are fewer by then.
func (r *rig) beginProtection() (check func()) {
	r.lcfs("set", "protect=7d")
	before := r.awaitLeader().Snapshots.Protected
	return func() {
		if now := r.awaitLeader().Snapshots.Protected; now < before {
			r.Fatalf("%d of %d protected snapshots are left", now, before)
		}
	}
}
