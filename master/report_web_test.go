package master

import (
	"net/http"
	"testing"
)

// The rule of package plainhttp covers all paths of a master's port.
func TestHTTPUnderForeignName(t *testing.T) { inVirtualTime(t, testHTTPUnderForeignName) }

func testHTTPUnderForeignName(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	for _, path := range []string{"/metrics", "/healthz", "/now.json"} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+m.HTTPAddr()+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = "site.example"
		answer, err := newBrowser(t).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if answer.Body.Close(); answer.StatusCode != http.StatusForbidden {
			t.Errorf("%s: %s", path, answer.Status)
		}
	}
}
