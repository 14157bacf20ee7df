package dashboard

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/pki"
	"lcfs/test/harness/memnet"
)

func testConfig() Config {
	return Config{Now: func(context.Context) (any, error) { return "how it is", nil },
		Day: func() any { return []int{} }, Key: func() *Key { return &Key{1} }}
}

// request comes from one address to another, as a server would see it.
func request(method, url, from, to string) *http.Request {
	r := httptest.NewRequest(method, url, nil)
	addr, _ := net.ResolveTCPAddr("tcp", to)
	r.RemoteAddr = from
	return r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, net.Addr(addr)))
}

func answered(h http.Handler, r *http.Request) *http.Response {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

// TestOnlyThisMachine: without TLS nobody sees the cluster but a browser on the machine that was
// given its address, and no other site through that browser.
func TestOnlyThisMachine(t *testing.T) {
	const local = "127.0.0.1:9402"
	for _, c := range []struct {
		name, url, from, to, site string
		want                      int
	}{
		{"by address", "http://127.0.0.1:9402/now.json", "127.0.0.1:5", local, "same-origin", 200},
		{"by localhost", "http://localhost:9402/now.json", "127.0.0.1:5", local, "", 200},
		{"IPv6", "http://[::1]:9402/now.json", "[::1]:5", "[::1]:9402", "none", 200},
		{"own address", "http://10.0.0.1:9402/now.json", "10.0.0.1:5", "10.0.0.1:9402", "", 200},
		{"the last day", "http://127.0.0.1:9402/day.json", "127.0.0.1:5", local, "", 200},
		{"another machine", "http://10.0.0.1:9402/now.json", "10.0.0.2:5", "10.0.0.1:9402", "", 403},
		{"another machine, the last day", "http://10.0.0.1:9402/day.json", "10.0.0.2:5", "10.0.0.1:9402", "", 403},
		{"a name that leads here", "http://attacker.example:9402/now.json", "127.0.0.1:5", local, "same-origin", 403},
		{"another site", "http://127.0.0.1:9402/now.json", "127.0.0.1:5", local, "cross-site", 403},
		{"another port", "http://127.0.0.1:9402/now.json", "127.0.0.1:5", local, "same-site", 403},
	} {
		r := request("GET", c.url, c.from, c.to)
		r.Header.Set("Sec-Fetch-Site", c.site)
		got := answered(Handler(testConfig()), r)
		if got.StatusCode != c.want {
			t.Errorf("%s: %s, want %d", c.name, got.Status, c.want)
		}
		if body, _ := io.ReadAll(got.Body); c.want == 403 && strings.Count(string(body), "\n") != 2 {
			t.Errorf("%s: %q is not what the page shows: why, and what to do", c.name, body)
		}
	}
}

// TestOnlyShows: no request changes anything, and no browser takes anything from elsewhere.
func TestOnlyShows(t *testing.T) {
	h := Handler(testConfig())
	scripts, err := fs.Glob(files, "web/*.js")
	if err != nil || len(scripts) == 0 {
		t.Fatalf("the scripts are %v, %v", scripts, err)
	}
	for _, path := range append(scripts, "/", "/page.css", "/now.json", "/day.json", "/login") {
		path = strings.TrimPrefix(path, "web")
		for _, method := range []string{"POST", "PUT", "DELETE", "OPTIONS"} {
			r := request(method, "http://localhost"+path, "127.0.0.1:5", "127.0.0.1:9402")
			if got := answered(h, r); got.StatusCode != 405 {
				t.Errorf("%s %s: %s", method, path, got.Status)
			}
		}
		got := answered(h, request("GET", "http://localhost"+path, "127.0.0.1:5", "127.0.0.1:9402"))
		if p := got.Header.Get("Content-Security-Policy"); !strings.HasPrefix(p, "default-src 'none'; script-src 'self';") ||
			strings.Contains(p, "unsafe") || got.Header.Get("Access-Control-Allow-Origin") != "" ||
			got.Header.Get("Cross-Origin-Resource-Policy") != "same-origin" {
			t.Errorf("%s has the headers %v", path, got.Header)
		}
		if body, _ := io.ReadAll(got.Body); regexp.MustCompile(`(src|href|url|import)\W+(https?:)?//|innerHTML`).Match(body) {
			t.Errorf("%s takes something from elsewhere, or text as HTML", path)
		}
	}
}

// TestOneAnswer: however many look, the masters are asked once.
func TestOneAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		c := testConfig()
		c.Now = func(context.Context) (any, error) {
			time.Sleep(time.Minute)
			if asked++; asked > 1 {
				return nil, errors.New("no leader")
			}
			return asked, nil
		}
		h := Handler(c)
		look := func(want int) {
			r := request("GET", "http://localhost/now.json", "127.0.0.1:5", "127.0.0.1:9402")
			if got := answered(h, r); got.StatusCode != want {
				t.Errorf("%s, want %d", got.Status, want)
			}
		}
		for range 100 {
			go look(200)
		}
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		if asked != 1 {
			t.Errorf("asked %d times", asked)
		}
		look(503)
	})
}

// TestLinks: a link is good for an hour, for nothing but to log in, and only if a master has made
// it.
func TestLinks(t *testing.T) {
	now := time.Now()
	key, other := Key{1}, Key{2}
	link := strings.TrimPrefix(key.Link(now), "/login?")
	changed := "B" + link[1:]
	for name, c := range map[string]struct {
		key     Key
		purpose byte
		token   string
		at      time.Time
		want    bool
	}{
		"good":              {key, aLink, link, now.Add(LinkLife - time.Minute), true},
		"old":               {key, aLink, link, now.Add(LinkLife + time.Second), false},
		"a later end":       {key, aLink, changed, now, false},
		"of other masters":  {other, aLink, link, now, false},
		"for another thing": {key, aLogin, link, now, false},
		"nothing":           {key, aLink, "", now, false},
		"cut":               {key, aLink, link[:20], now, false},
	} {
		if got := c.key.isValidToken(c.purpose, c.token, c.at); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// TestLogin goes through a link as a browser does, over TLS.
func TestLogin(t *testing.T) { memnet.Run(t, testLogin) }

func testLogin(t *testing.T) {
	c := &Certificate{Path: filepath.Join(t.TempDir(), "page.pem"), Host: "a.example"}
	want, err := c.Fingerprint()
	if err != nil {
		t.Fatal(err)
	}
	l, err := memnet.Of(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := Server(Handler(testConfig()), c)
	go func() { _ = s.ServeTLS(l, "", "") }()
	defer s.Close()
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}} // a person compares it
	transport.DialContext = memnet.Of(t).DialService
	defer transport.CloseIdleConnections()
	get := func(path string, with ...*http.Cookie) *http.Response {
		t.Helper()
		r, _ := http.NewRequest("GET", "https://"+l.Addr().String()+path, nil)
		for _, c := range with {
			r.AddCookie(c)
		}
		got, err := transport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		got.Body.Close()
		return got
	}

	got := get("/now.json")
	if got.StatusCode != 403 {
		t.Errorf("a stranger gets %s", got.Status)
	}
	shown := got.TLS.PeerCertificates[0]
	if pki.Fingerprint(shown) != want || shown.VerifyHostname("a.example") != nil {
		t.Error("the certificate is not the one that was made first")
	}
	if got := get("/login?" + strings.Repeat("A", 54)); len(got.Cookies()) != 0 || !got.Close {
		t.Errorf("a wrong link gives %v, and another try on this connection", got.Cookies())
	}
	got = get(Key{1}.Link(time.Now()))
	if len(got.Cookies()) != 1 || got.Header.Get("Location") != "/" {
		t.Fatalf("a link gives %v", got.Header)
	}
	login := got.Cookies()[0]
	if !login.Secure || !login.HttpOnly || login.SameSite != http.SameSiteLaxMode || login.Domain != "" {
		t.Errorf("the cookie is %v", login)
	}
	if got := get("/now.json", login); got.StatusCode != 200 {
		t.Errorf("who is logged in gets %s", got.Status)
	}
	login.Value = strings.TrimPrefix(Key{1}.Link(time.Now()), "/login?")
	if got := get("/now.json", login); got.StatusCode != 403 {
		t.Errorf("a link as a cookie gets %s", got.Status)
	}
}

// TestOwnCertificate: what people put in the place of the certificate stays there.
func TestOwnCertificate(t *testing.T) {
	dir := t.TempDir()
	first := &Certificate{Path: filepath.Join(dir, "a"), Host: "a"}
	second := &Certificate{Path: filepath.Join(dir, "b"), Host: "::1"}
	a, err := first.Fingerprint()
	if err != nil {
		t.Fatal(err)
	}
	if b, err := second.Fingerprint(); err != nil || a == b {
		t.Fatalf("two have the same: %v", err)
	}
	if err := os.Rename(first.Path, second.Path); err != nil {
		t.Fatal(err)
	}
	if b, err := second.Fingerprint(); err != nil || a != b {
		t.Errorf("the new file is not used: %v", err)
	}
	if err := os.WriteFile(second.Path, []byte("no certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := second.Fingerprint(); err == nil {
		t.Error("a file that is no certificate was replaced")
	}
}
