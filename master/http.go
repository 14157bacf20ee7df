package master

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"lcfs/master/internal/dashboard"
	"lcfs/pkg/lcfs"
)

// web serves metrics, health and the page, and beyond this machine the page alone, with TLS.
type web struct {
	plain, secure net.Listener // nil if there is none
	here, there   *http.Server
}

func (m *Master) listenHTTP() (w *web, err error) {
	w = &web{}
	if w.plain, m.http, err = listenWeb(m.cfg.HTTP); err != nil {
		return nil, err
	}
	if w.secure, m.https, err = listenWeb(m.cfg.HTTPS); err != nil {
		return nil, cmp.Or(err, w.close())
	}
	mux := http.NewServeMux()
	mux.Handle("/metrics", promhttp.HandlerFor(m.metrics.registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) {
		if _, self, _ := m.node.Leader(); !self {
			if id, _, _ := m.node.Leader(); id == "" {
				http.Error(w, "no leader", http.StatusServiceUnavailable)
				return
			}
		}
		_, _ = w.Write([]byte("ok\n"))
	})
	if m.cfg.Pprof {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	shown := onPage{m}
	handler := dashboard.Handler(shown.config())
	mux.Handle("/", handler)
	w.here = &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	w.there = dashboard.Server(handler, shown.certificate())
	w.there.ErrorLog = slog.NewLogLogger(m.log.Handler(), slog.LevelDebug) // strangers' mistakes
	return w, nil
}

func listenWeb(addr string) (l net.Listener, at string, err error) {
	if addr == "" {
		return nil, "", nil
	}
	if l, err = net.Listen("tcp", addr); err != nil {
		return nil, "", lcfs.E("listen for HTTP", lcfs.KindOf(err), err)
	}
	return l, l.Addr().String(), nil
}

func (w *web) close() (err error) {
	for _, l := range []net.Listener{w.plain, w.secure} {
		if l != nil {
			err = cmp.Or(err, l.Close())
		}
	}
	return err
}

// run serves until ctx ends.
func (w *web) run(ctx context.Context) {
	var running sync.WaitGroup
	stop := context.AfterFunc(ctx, func() { w.here.Close(); w.there.Close() })
	defer stop()
	if w.plain != nil {
		running.Go(func() { _ = w.here.Serve(w.plain) })
	}
	if w.secure != nil {
		running.Go(func() { _ = w.there.ServeTLS(w.secure, "", "") })
	}
	running.Wait()
}
