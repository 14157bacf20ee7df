package dashboard

import (
	"context"
	"embed"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"lcfs/pkg/plainhttp"
)

//go:embed web
var files embed.FS

// policy lets the browser load these files and the JSON, and nothing else from anywhere.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

const (
	fresh   = time.Second      // all browsers get the same answer for so long
	timeout = 10 * time.Second // for the masters to answer
)

// Config connects the page to a master. The results of Now and Day become JSON for page.js.
type Config struct {
	Now func(context.Context) (any, error) // the condition of the cluster
	Day func() any                         // the samples of the last day
	Key func() *Key                        // nil: the masters have none yet
}

type pages struct{ Config }

// Handler returns the handler of the page at / and of the files beside it.
func Handler(c Config) http.Handler {
	p := &pages{c}
	mux := http.NewServeMux()
	entries, _ := files.ReadDir("web") // the compiler has found the directory
	for _, entry := range entries {
		path, name := "/"+entry.Name(), "web/"+entry.Name()
		if path == "/index.html" {
			path = "/{$}"
		}
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "no-cache") // the next version has others
			http.ServeFileFS(w, r, files, name)
		})
	}
	day := func(context.Context) (any, error) { return c.Day(), nil }
	mux.Handle("GET /now.json", p.requireAccess(&answerCache{ask: c.Now}))
	mux.Handle("GET /day.json", p.requireAccess(&answerCache{ask: day}))
	mux.HandleFunc("GET /login", p.login)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("X-Content-Type-Options", "nosniff")
		mux.ServeHTTP(w, r)
	})
}

// requireAccess passes the requests of browsers that may see the cluster. Any other request gets
// two lines, which the page shows: the reason and the remedy.
func (p *pages) requireAccess(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if why := p.whyRefused(r); why != "" {
			http.Error(w, why, http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (p *pages) whyRefused(r *http.Request) string {
	site := r.Header.Get("Sec-Fetch-Site")
	switch {
	case site != "" && site != "same-origin" && site != "none":
		return "This is not for other sites.\nOpen the page itself."
	case r.TLS != nil && !p.isLoggedIn(r):
		return "You are not logged in.\nOpen the link that 'lcfs dashboard' prints on this master. It works for an hour, and this browser stays " +
			"logged in for a week."
	case r.TLS != nil:
		return ""
	case !isFromThisMachine(r):
		return "This page is for the master's own machine.\n'lcfs dashboard' there says how to look from elsewhere."
	case !plainhttp.ByAddress(r.Host):
		return "This page has another name here.\nOpen it as localhost or by its address: under a name there could be anybody's site."
	}
	return ""
}

// isFromThisMachine reports whether a connection has both ends on this machine.
func isFromThisMachine(r *http.Request) bool {
	addr, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if addr == nil {
		return false
	}
	local, err := netip.ParseAddrPort(addr.String())
	remote, failed := netip.ParseAddrPort(r.RemoteAddr)
	a, b := local.Addr().Unmap(), remote.Addr().Unmap()
	return err == nil && failed == nil && (a == b || a.IsLoopback() && b.IsLoopback())
}

// answerCache gives concurrent requests the same answer, so that more browsers cost the masters
// nothing.
type answerCache struct {
	ask func(context.Context) (any, error)

	mu   sync.Mutex
	last *answer // guarded by mu
}

// answer is complete once done is closed.
type answer struct {
	done chan struct{}
	body []byte
	err  error
	at   time.Time
}

func (a *answerCache) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	r := a.get()
	if r.err != nil {
		http.Error(w, "The masters do not answer.\n"+r.err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(r.body)
}

// get asks the masters, or waits for the request that is asking them.
func (a *answerCache) get() *answer {
	a.mu.Lock()
	r := a.last
	mine := r == nil || r.isStale()
	if mine {
		r = &answer{done: make(chan struct{})}
		a.last = r
	}
	a.mu.Unlock()
	if mine {
		r.body, r.err = a.fetch()
		r.at = time.Now()
		close(r.done)
	}
	<-r.done
	return r
}

func (r *answer) isStale() bool {
	select {
	case <-r.done:
		return time.Since(r.at) >= fresh
	default:
		return false
	}
}

func (a *answerCache) fetch() ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout) // other requests wait for this answer, too
	defer cancel()
	v, err := a.ask(ctx)
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}
