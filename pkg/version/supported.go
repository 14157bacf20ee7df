package version

import "lcfs/pkg/lcfs"

// LastRelease is the oldest release whose processes work beside this one.
const LastRelease = "0.6"

// Check refuses a process that is older than LastRelease. who names it, and reported is its
// version. Kind VersionMismatch.
func Check(op, who, reported string) error {
	if v := OfPeer(reported); IsOlder(v, LastRelease) {
		return Refuse(op, who, Shorten(v))
	}
	return nil
}

// Refuse is Mismatch with the remedy for a server, or for a mount that a leader refuses.
func Refuse(op, who, old string) error {
	return Mismatch(op, who, old).WithRemedy("upgrade %s to %s first, or stop all of lcfs and start it with %s", who,
		LastRelease, Release)
}

// Mismatch returns the error about a process with the version old. Kind VersionMismatch.
func Mismatch(op, who, old string) *lcfs.Error {
	return lcfs.Errorf(op, lcfs.VersionMismatch, "%s runs lcfs %s, and %s works only beside %s or later", who, old,
		Release, LastRelease)
}
