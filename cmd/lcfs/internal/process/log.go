package process

import (
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/fault"
)

// NewLog returns a logger that writes to stderr, which goes to the service manager or to the log
// file of a background mount. It ignores SIGPIPE: this process must survive the reader of the log,
// as when Ctrl-C ends the program behind a pipe.
func NewLog(cmd *cobra.Command) *slog.Logger {
	signal.Ignore(syscall.SIGPIPE)
	level := slog.LevelInfo
	if verbose, _ := cmd.Flags().GetBool("verbose"); verbose {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}))
}

// ReadFaults reads from LCFS_FAULT the points at which a test makes this process fail or die; see
// package fault.
func ReadFaults() (*fault.Set, error) {
	set, err := fault.Parse(os.Getenv("LCFS_FAULT"))
	return set, cli.Fail("read LCFS_FAULT", err, "remove it from the environment: it is for tests")
}
