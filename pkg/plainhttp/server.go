package plainhttp

import (
	"bufio"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"lcfs/pkg/pki"
)

const (
	places      = 64 // connections; a further one evicts the oldest
	life        = 24 * time.Hour
	headerLife  = 10 * time.Second
	headerBytes = 64 << 10 // browsers send the cookies of all programs on localhost
)

// Server serves one listener.
type Server struct {
	http     http.Server
	listener net.Listener
}

// New returns a server of h on l.
//
// If l is on loopback, the server answers only requests that name it by an address or by one of the
// machine's own names. A web site can point its name at 127.0.0.1, and the browser then lets it
// read the answers.
func New(l net.Listener, h http.Handler) *Server {
	if addr, ok := l.Addr().(*net.TCPAddr); ok && addr.IP.IsLoopback() {
		h = refuseForeignHosts(h)
	}
	return &Server{listener: limitedListener{l, pki.NewStrangers(places, life)},
		http: http.Server{Handler: h, ReadHeaderTimeout: headerLife, MaxHeaderBytes: headerBytes}}
}

// Serve serves until Close, and then returns http.ErrServerClosed. It closes the listener.
func (s *Server) Serve() error { return s.http.Serve(s.listener) }

// Close ends Serve and all connections.
func (s *Server) Close() error { return s.http.Close() }

type limitedListener struct {
	net.Listener
	strangers *pki.Strangers
}

func (l limitedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.strangers.Admit(conn), nil
}

func refuseForeignHosts(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// a browser always names the host, a health check may not
		if r.Host != "" && !ByAddress(r.Host) && !isOwnName(r.Host, "/etc/hosts") {
			http.Error(w, "Ask for localhost or for an address: under a name there could be anybody's site.",
				http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isOwnName reports whether a request names the host by the machine's name, or by a name to which
// the file hosts gives an address on loopback. No web site chooses these.
func isOwnName(host, hosts string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	same := func(name string) bool { return strings.EqualFold(name, strings.TrimSuffix(host, ".")) }
	if own, err := os.Hostname(); same("localhost") || err == nil && same(own) {
		return true
	}
	f, err := os.Open(hosts)
	if err != nil {
		return false
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		line, _, _ := strings.Cut(lines.Text(), "#")
		if words := strings.Fields(line); len(words) > 1 && slices.ContainsFunc(words[1:], same) {
			addr, err := netip.ParseAddr(words[0])
			return err == nil && addr.IsLoopback()
		}
	}
	return false
}

// ByAddress reports whether a request names the host by an address, or by the one name that always
// means this machine.
func ByAddress(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || host == "localhost"
}
