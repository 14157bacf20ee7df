package process

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/plainhttp"
)

// ServeProfiles serves Go's profiles at http://addr/debug/pprof/ until the process ends. Profiles
// reveal the activity of the process, so addr should be on loopback.
func ServeProfiles(addr string, log *slog.Logger) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return cli.Fail("serve profiles at "+addr, err, "choose a free HOST:PORT with --pprof")
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	go func() {
		if err := plainhttp.New(l, mux).Serve(); !errors.Is(err, http.ErrServerClosed) {
			log.Error("profiles are no longer served", "err", err)
		}
	}()
	return nil
}
