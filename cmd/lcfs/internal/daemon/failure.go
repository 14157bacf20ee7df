package daemon

import (
	"context"
	"errors"
)

// Failure describes a step that has failed. Config.Explain adds the remedy.
type Failure struct {
	Step    Step
	At      string   // the mount point or directory
	Show    Showing  // the options, if a new mount has failed
	Masters []string // the last known addresses of the masters
	Err     error    // never nil
}

// Step is an action of the process that can fail.
type Step int

// The steps.
const (
	Listen     Step = iota + 1 // listen at the control socket; may fail with ErrRunDir
	OpenVolume                 // open the volume, or create it if the cluster has none
	TakePlace                  // check that nothing else is mounted at the mount point
	Mount                      // mount the volume in the kernel
	Flush                      // flush pending changes after an unmount
	EndMounts                  // end all mounts, because the process must stop
	RunCluster                 // run the embedded cluster
	Hold                       // give the holder what a successor needs
	TakeOver                   // take a mount over from the previous worker
	Serve                      // answer the kernel's requests
)

// errRequest means that a mount did not end in time.
var errRequest = errors.New("a request does not end")

// errAborted means that the kernel has ended a mount's connection, and has kept the mount.
var errAborted = errors.New("the kernel has aborted the connection, as after 'umount -f' or a request timeout")

// explainFailure returns err as Config.Explain words it, or nil if err is nil. The caller must not
// hold mu.
func (s *Server) explainFailure(ctx context.Context, step Step, at string, err error) error {
	if err == nil {
		return nil
	}
	return s.cfg.Explain(ctx, Failure{Step: step, At: at, Masters: s.Masters(), Err: err})
}
