package holder

// The hidden flags with which the processes behind a mount start each other. Holders and workers of
// earlier releases use them, too.
const (
	HolderFDFlag = "holder-fd" // be a worker, whose holder is at this descriptor
	WorkerFDFlag = "worker-fd" // be the next holder of the worker at this descriptor
	ProbeFlag    = "probe"     // check that this program could replace a worker
)
