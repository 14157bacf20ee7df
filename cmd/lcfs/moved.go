package main

import (
	"errors"
	"slices"

	"lcfs/pkg/lcfs"
)

// suggestMove adds a remedy to the failure of a mount that found no master at the addresses that
// this machine has noted: the masters may have been restored elsewhere.
func (o *mountOptions) suggestMove(err error) error {
	var f *failure
	noted := slices.Concat(joinedElsewhere(o.stateDir)...)
	if lcfs.KindOf(err) == lcfs.Unavailable && errors.As(err, &f) && f.remedy != "" &&
		slices.ContainsFunc(o.masters, func(addr string) bool { return slices.Contains(noted, addr) }) {
		f.remedy += "; if the masters have moved, name a new one with --master HOST"
	}
	return err
}
