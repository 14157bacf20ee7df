package pki

// The tests on a network in memory stand outside the package, because memnet imports it.
var (
	NewTestCA       = newTestCA
	NewTestIdentity = newIdentity
	ServeName       = serveName
)

const StrangerBytes = strangerBytes
