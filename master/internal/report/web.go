package report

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
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/local"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/plainhttp"
	"lcfs/pkg/wire"
)

// Web serves HTTP. On this machine it serves the metrics, a health check and the dashboard. For
// other machines it serves the dashboard alone, with TLS. The master of a local volume opens no
// port until its owner asks for the dashboard.
type Web struct {
	Self        *local.Master
	HTTP, HTTPS string // HOST:PORT to listen on, or ""; Listen replaces each by the address that it got
	Pprof       bool   // also serve profiles
	Metrics     *Metrics
	Secrets     func() *secrets.Secrets // returns nil until the state has them
	// Status returns the JSON of a status.Cluster, from the leader if there is one.
	Status func(context.Context) ([]byte, error)
	// Settings returns the cluster's settings by name.
	Settings func(*state.View) map[string]string

	host          string       // under which other machines reach the dashboard
	plain, secure net.Listener // nil if there is none

	mu       sync.Mutex
	onDemand chan net.Listener // takes the one listener of listenOnDemand to Run
	demanded string            // its address; guarded by mu
	ended    bool              // Run takes no listener any more; guarded by mu
}

// Listen opens the listeners. The caller must call Run or Close afterwards.
func (w *Web) Listen() (err error) {
	w.onDemand = make(chan net.Listener, 1)
	w.host, _, _ = net.SplitHostPort(w.HTTPS)
	if ip := net.ParseIP(w.host); w.host == "" || ip != nil && ip.IsUnspecified() {
		w.host, _, _ = net.SplitHostPort(w.Self.Addr)
	}
	if w.servesOnDemand() {
		w.host = "127.0.0.1"
	}
	if w.plain, w.HTTP, err = w.listenOn(w.HTTP); err != nil {
		return err
	}
	if w.secure, w.HTTPS, err = w.listenOn(w.HTTPS); err != nil {
		return cmp.Or(err, w.Close())
	}
	return nil
}

func (w *Web) listenOn(addr string) (l net.Listener, at string, err error) {
	if addr == "" {
		return nil, "", nil
	}
	if l, err = w.Self.Network.ListenService("tcp", addr); err != nil {
		return nil, "", lcfs.E("listen for HTTP", lcfs.KindOf(err), err)
	}
	return l, l.Addr().String(), nil
}

// Close closes the listeners of a Web that will not run.
func (w *Web) Close() (err error) {
	for _, l := range []net.Listener{w.plain, w.secure} {
		if l != nil {
			err = cmp.Or(err, l.Close())
		}
	}
	return err
}

// Run serves until ctx ends.
func (w *Web) Run(ctx context.Context) {
	page := dashboard.Handler(dashboard.Config{Now: w.buildPage, Day: w.lastDaySeries, Key: w.pageKey})
	mux := http.NewServeMux()
	mux.Handle("/", page)
	mux.Handle("/metrics", promhttp.HandlerFor(w.Metrics.Registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("/healthz", w.serveHealth)
	if w.Pprof {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	secure := dashboard.Server(page, w.certificate())
	secure.ErrorLog = slog.NewLogLogger(w.Self.Log.Handler(), slog.LevelDebug) // strangers cause most of these errors

	var running sync.WaitGroup
	defer context.AfterFunc(ctx, func() { secure.Close() })()
	if w.plain != nil {
		plain := plainhttp.New(w.plain, mux)
		defer context.AfterFunc(ctx, func() { plain.Close() })()
		running.Go(func() { _ = plain.Serve() })
	}
	if w.secure != nil {
		running.Go(func() { _ = secure.ServeTLS(w.secure, "", "") })
	}
	running.Go(func() {
		for l := range w.onDemand {
			_ = secure.ServeTLS(l, "", "")
		}
	})
	<-ctx.Done()
	w.mu.Lock()
	w.ended = true
	close(w.onDemand)
	w.mu.Unlock()
	running.Wait()
}

func (w *Web) servesOnDemand() bool { return w.Self.Private && w.HTTP == "" && w.HTTPS == "" }

// listenOnDemand returns the address of a local volume's dashboard; the first call opens the port.
// The port is on loopback and still demands a login, as the volume belongs to one user.
func (w *Web) listenOnDemand() (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.demanded == "" && !w.ended {
		l, addr, err := w.listenOn(net.JoinHostPort(w.host, "0"))
		if err != nil {
			return "", err
		}
		w.demanded = addr
		w.onDemand <- l
	}
	return w.demanded, nil
}

func (w *Web) serveHealth(out http.ResponseWriter, _ *http.Request) {
	if id, self, _ := w.Self.Node.Leader(); id == "" && !self {
		http.Error(out, "no leader", http.StatusServiceUnavailable)
		return
	}
	_, _ = out.Write([]byte("ok\n"))
}

func (w *Web) certificate() *dashboard.Certificate {
	return &dashboard.Certificate{Path: w.Self.Dir.File(datadir.PageFile), Host: w.host}
}

func (w *Web) pageKey() *dashboard.Key {
	if s := w.Secrets(); s != nil {
		key := dashboard.Key(s.PageKey())
		return &key
	}
	return nil
}

// DashboardLinks returns the dashboard's address on this machine, and a link that logs a browser on
// another machine in. The link is a secret.
func (w *Web) DashboardLinks() (*wire.DashboardReply, error) {
	r := &wire.DashboardReply{}
	if host, port, err := net.SplitHostPort(w.HTTP); err == nil {
		if net.ParseIP(host).IsUnspecified() {
			host = "127.0.0.1"
		}
		r.Here = "http://" + net.JoinHostPort(host, port) + "/"
	}
	key, addr := w.pageKey(), w.HTTPS
	if w.servesOnDemand() {
		var err error
		if addr, err = w.listenOnDemand(); err != nil {
			return nil, err
		}
	}
	if addr == "" || key == nil {
		return r, nil
	}
	sum, err := w.certificate().Fingerprint()
	if err != nil {
		return nil, err
	}
	_, port, _ := net.SplitHostPort(addr)
	now := time.Now()
	r.Link = "https://" + net.JoinHostPort(w.host, port) + key.Link(now)
	r.Until, r.Certificate = now.Add(dashboard.LinkLife).Unix(), sum[:]
	return r, nil
}
