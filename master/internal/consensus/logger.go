package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// logger passes raft's log lines to slog, one level lower: a peer that does not answer is an error
// to raft, but routine in a cluster.
type logger struct {
	hclog.Logger // discards the calls that are not defined below
	to           *slog.Logger
}

func newLogger(to *slog.Logger) hclog.Logger { return logger{hclog.NewNullLogger(), to} }

func (l logger) Log(level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug - 4
	switch level {
	case hclog.Error:
		to = slog.LevelWarn
	case hclog.Warn:
		to = slog.LevelInfo
	case hclog.Info:
		to = slog.LevelDebug
	}
	if strings.HasPrefix(msg, "heartbeat timeout reached") && slices.Contains(args, any(raft.ServerID(""))) {
		to = slog.LevelDebug // no leader was lost: every start begins like this
	}
	if !l.to.Enabled(context.Background(), to) {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
	}
	l.to.Log(context.Background(), to, "raft: "+msg, args...)
}

func (l logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l logger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l logger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l logger) With(args ...any) hclog.Logger  { return logger{l.Logger, l.to.With(args...)} }
func (l logger) Named(string) hclog.Logger      { return l }
func (l logger) ResetNamed(string) hclog.Logger { return l }
