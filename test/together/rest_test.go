package together

import (
	"fmt"
	"slices"
	"time"
)

// letMountsRest pauses the programs until their mounts rest. The cluster then changes, and the
// programs go on.
func (r *rig) letMountsRest() {
	r.settle(func() {
		r.Must(r.awaitRest())
		change := chooseOne(r, r.killWorker, r.replaceWorker, r.restartLeader, r.restartChunkserver, func() {})
		change()
		for _, v := range r.volumes {
			v.checkVolume(v.anyMount())
		}
	})
}

// awaitRest asks seldom, because the status looks into a mount of this machine, and so wakes it.
// Upkeep may keep a mount awake for some minutes.
func (r *rig) awaitRest() (err error) {
	for range 8 {
		time.Sleep(75 * time.Second)
		if err = r.checkResting(); err == nil {
			break
		}
	}
	return err
}

// checkResting returns an error if a mount of the volumes is awake.
func (r *rig) checkResting() error {
	s, err := r.Status()
	for _, session := range s.Sessions {
		if !session.Resting && slices.Contains(r.listAllMounts(), session.Mount) {
			return fmt.Errorf("%s is %s", session.Mount, session.State)
		}
	}
	return err
}
