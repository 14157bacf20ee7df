package fs

import (
	"errors"
	"fmt"
	"time"

	"lcfs/internal/reach"
	"lcfs/pkg/lcfs"
)

// CutOff returns an error of Kind Unavailable if no master answers, or if the chunkservers have
// taken none of the unwritten data since the last call. The error says how much data is unwritten.
func (v *Volume) CutOff() error {
	left := v.unsentKiB()
	before := v.left.Swap(left)
	switch {
	case v.session.Suspension() != nil:
		return lcfs.Errorf("reach the masters", lcfs.Unavailable,
			"the operator has suspended the volume, and the masters lack the last changes%s", describeUnsentData(left)).
			WithRemedy("ask the operator to resume it")
	case v.session.Trust() <= 0:
		return lcfs.Errorf("reach the masters", lcfs.Unavailable, "no master answers, and none has the last changes%s",
			describeUnsentData(left)).WithRemedy("start the masters")
	case left > 0 && left == before:
		return lcfs.Errorf("reach the chunkservers", lcfs.Unavailable,
			"too few chunkservers take the last changes, up to %d KiB of data", left).
			WithRemedy("start them, or see 'lcfs status'")
	}
	return nil
}

// CheckHealth says why calls would wait for the servers now, or fail, and is nil otherwise. It
// sends no request. It answers CheckMount, so every user of a mount can read the error. Unlike
// CutOff, it does not take a flush that waits for room for silent servers.
func (v *Volume) CheckHealth() error {
	err := v.findTrouble()
	if err != nil {
		v.loops.Wake() // a resting mount would hardly notice the end of the trouble
	}
	return err
}

func (v *Volume) findTrouble() error {
	switch refusal, suspension, trust := v.session.Refusal(), v.session.Suspension(), v.session.Trust(); {
	case refusal != nil:
		return fmt.Errorf("the masters refuse this mount: %w; it needs a new key or certificate", errors.Unwrap(refusal))
	case suspension != nil:
		return suspension
	case trust <= 0:
		return fmt.Errorf("no master has answered for more than %v; check the network, and 'lcfs status'",
			(-trust).Truncate(time.Second)+time.Second)
	case len(v.prober.Unreached()) >= min(v.servers.Count(), reach.MaxReported):
		return errors.New("no chunkserver answers; check the network, and 'lcfs status'")
	}
	return nil
}

// CheckProgress says why calls wait for the servers now, and is nil otherwise. Unwritten data or a
// Root's running read is a reason if no data has moved since the last call.
func (v *Volume) CheckProgress() error {
	now := v.data.Progress() + uint64(v.servers.Received()+v.calls.read.Load())
	switch before, err := v.progress.Swap(now), v.CheckHealth(); {
	case err != nil || now != before:
		return err
	case v.unsentKiB() > 0:
		return errors.New("the chunkservers take no data; see 'lcfs status'")
	case v.calls.reading.Load() > 0:
		return errors.New("the chunkservers send no data; see 'lcfs status'")
	}
	return nil
}

// Refusal returns the reason why the masters refuse this machine now, or nil. For example, its key
// was removed, or the volume was destroyed.
func (v *Volume) Refusal() error { return v.session.EarlyRefusal() }
