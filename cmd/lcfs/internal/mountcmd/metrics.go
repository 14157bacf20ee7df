package mountcmd

import (
	"errors"
	"log/slog"
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/plainhttp"
	"lcfs/pkg/tally"
)

// serveMetrics serves the metrics of all mounts of this process at /metrics, until the process
// ends. An address in use does not stop the mount, because the configuration file may give several
// processes the same address.
func (o *mountOptions) serveMetrics(log *slog.Logger, say func(string, ...any)) {
	if o.metrics == "" {
		return
	}
	l, err := net.Listen("tcp", o.metrics)
	if err != nil {
		say("no metrics of this mount: %s; choose a free HOST:PORT with --metrics", cli.Reason(err))
		return
	}
	r := prometheus.NewRegistry()
	r.MustRegister(o.shown, tally.BuildInfo(cli.Version()), collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("/metrics", promhttp.HandlerFor(r, promhttp.HandlerOpts{}))
	go func() {
		if err := plainhttp.New(l, mux).Serve(); !errors.Is(err, http.ErrServerClosed) {
			log.Error("metrics are no longer served", "err", err)
		}
	}()
}
