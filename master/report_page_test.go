package master

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/report"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// onThePage returns what a master's page is told of the cluster.
func onThePage(t *testing.T, m *Master) (now report.Page) {
	t.Helper()
	r, err := newBrowser(t).Get("http://" + m.HTTPAddr() + "/now.json")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil {
		err = json.Unmarshal(body, &now)
	}
	if err != nil || r.StatusCode != 200 {
		t.Fatalf("%s, %v: %s", r.Status, err, body)
	}
	if strings.Contains(string(body), ":null") {
		t.Errorf("null is in the place of a list: %s", body)
	}
	return now
}

// TestPage: each master shows what the leader knows, and without a leader what there is to do.
func TestPage(t *testing.T) { inVirtualTime(t, testPage) }

func testPage(t *testing.T) {
	c := testConfig(t)
	c.HTTPS = "127.0.0.1:0"
	m, stop := startNew(t, c)
	newMount(t, m).connect(&wire.Hello{})
	second := testConfig(t)
	second.ID = "master-2"
	token, err := m.CreateToken(lcfs.RoleMaster, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if err := Join(t.Context(), second, token); err != nil {
		t.Fatal(err)
	}
	follower, _ := start(t, second)
	harness.Await(t, "two voters", func() bool {
		members := m.self.Node.Members()
		return len(members) == 2 && members[0].Voter && members[1].Voter
	})
	for _, m := range []*Master{m, follower} {
		if now := onThePage(t, m); now.Master != m.self.ID || now.Mounts != 1 || len(now.Status.Masters) != 2 ||
			now.Status.Mounts[0].MountPoint != "/mnt/test" {
			t.Errorf("%s shows %v", m.self.ID, now)
		}
	}

	conn, err := memnet.Of(t).DialControlSocket(filepath.Join(c.Dir, client.ControlSocket))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	r, err := wire.NewAdminClient(conn).Dashboard(t.Context(), &wire.DashboardRequest{})
	if err != nil || r.Here != "http://"+m.web.HTTP+"/" || !strings.HasPrefix(r.Link, "https://"+m.web.HTTPS+"/login?") ||
		len(r.Certificate) != 32 {
		t.Errorf("the page is at %v, %v", r, err)
	}
	open, err := http.NewRequest("GET", r.Link, nil)
	if err != nil {
		t.Fatal(err)
	}
	got, err := newBrowser(t).Transport.RoundTrip(open)
	if err != nil || len(got.Cookies()) != 1 || got.Body.Close() != nil {
		t.Errorf("the link gives %v, %v", got, err)
	}

	stop()
	harness.Await(t, "the page to say that nobody leads", func() bool {
		now := onThePage(t, follower)
		return now.Status.Health == status.Unavailable && now.Status.Reasons[0].What == "no master leads"
	})
}

// TestPageOfLocalVolume: the page is on loopback, needs the owner's link, and ends with the master.
func TestPageOfLocalVolume(t *testing.T) { inVirtualTime(t, testPageOfLocalVolume) }

func testPageOfLocalVolume(t *testing.T) {
	c := testConfig(t)
	c.HTTP, c.Private = "", true
	m, stop := startNew(t, c)
	r, err := m.web.DashboardLinks()
	if err != nil || r.Here != "" || !strings.HasPrefix(r.Link, "https://127.0.0.1:") {
		t.Fatalf("the page is at %v, %v", r, err)
	}
	page, _, _ := strings.Cut(r.Link, "login?")
	if again, err := m.web.DashboardLinks(); err != nil || !strings.HasPrefix(again.Link, page) {
		t.Errorf("the page has moved from %s to %v, %v", page, again, err)
	}
	browser := newBrowser(t)
	browser.Jar, _ = cookiejar.New(nil)
	get := func(url string) int {
		got, err := browser.Get(url)
		if err != nil {
			return 0
		}
		got.Body.Close()
		return got.StatusCode
	}
	if got := [3]int{get(page + "now.json"), get(r.Link), get(page + "now.json")}; got != [3]int{403, 200, 200} {
		t.Errorf("before, at and after the login: %v", got)
	}
	if stop(); get(page+"now.json") == 200 {
		t.Error("the page outlives the master")
	}
}
