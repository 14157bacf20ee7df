// Package page tests the masters' web page in a real browser.
package page

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

var picture = flag.Bool("picture", false, "write a screenshot of the page to docs/dashboard.png")

// runLcfs runs lcfs for the cluster and returns its output.
func runLcfs(t *testing.T, c *cluster.Cluster, args ...string) string {
	t.Helper()
	return harness.Text(t, c.Command(args...))
}

// shows waits until an element of the page contains the words. It does not reload the page.
func (b *browser) shows(element, words string) {
	b.t.Helper()
	cluster.Wait(b.t, fmt.Sprintf("%q on the page", words), func() error {
		text, err := b.text(element) // the element is missing while the page loads
		if err == nil && !strings.Contains(text, words) {
			err = fmt.Errorf("%s is %q", element, text)
		}
		return err
	})
}

// TestPage watches the page while a chunkserver and then the master die and come back. The page
// must show HTML in a mount point's name as text.
func TestPage(t *testing.T) {
	program := findChromium(t)
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 3, Replicas: 2, Mounts: 1})
	c.Up(t, "--mount", filepath.Join(c.Dir, "mnt", "<i>two"))
	if err := os.WriteFile(filepath.Join(c.Mounts[0], "file"), make([]byte, 1<<20), 0o644); err != nil {
		t.Fatal(err)
	}
	b := openInBrowser(t, program, runLcfs(t, c, "dashboard"))
	b.shows("h1", "All is well.")
	b.shows("#mounts", "/<i>two")
	b.shows("#chunkservers", "chunkserver-3")
	runLcfs(t, c, "mount", "--replace", c.Mounts[0])
	b.shows("#mounts", "on request (version")
	showsProjects(t, c, b)

	c.Kill(t, "chunkserver-2")
	b.shows("h1", "chunkserver-2 is dead.")
	b.shows("#health code", "lcfs drain chunkserver-2")
	c.Up(t)
	b.shows("h1", "All is well.")

	c.Kill(t, "master-1")
	b.shows("h1", "This master does not answer.")
	c.Up(t)
	b.shows("h1", "All is well.")
}

// showsProjects makes two projects, fills the second, and deletes both.
func showsProjects(t *testing.T, c *cluster.Cluster, b *browser) {
	plain, films := filepath.Join(c.Mounts[0], "plain"), filepath.Join(c.Mounts[0], "films")
	runLcfs(t, c, "project", "create", plain)
	runLcfs(t, c, "project", "create", films, "--quota", "1M", "--files", "2", "--label", "<b>films")
	if err := os.WriteFile(filepath.Join(films, "file"), make([]byte, 1<<19), 0o644); err != nil {
		t.Fatal(err)
	}
	runLcfs(t, c, "project", "list", films) // commits the write at once
	b.shows("#projects td", "<b>films")
	b.shows("#projects td:nth-child(2)", "512 KiB of 1 MiB\n50 %")
	b.shows("#projects td:nth-child(3)", "2 of 2\nfull")
	b.shows("#events", `"<b>films" is full`)
	b.shows("h1", "All is well.")
	runLcfs(t, c, "project", "delete", plain)
	runLcfs(t, c, "project", "delete", films)
	b.shows("#quotas[hidden]", "Projects")
}

// TestThreeMasters checks the page of the cluster that docs/03-cluster.md sets up. It also makes
// the picture in the README: go test ./test/page -run TestThreeMasters -picture
func TestThreeMasters(t *testing.T) {
	program := findChromium(t)
	c := cluster.New(t, cluster.Config{Masters: 3, Chunkservers: 3, Replicas: 3, Mounts: 1})
	size := 1 << 20
	if *picture {
		size = 300 << 20 // several chunks
	}
	if err := os.WriteFile(filepath.Join(c.Mounts[0], "file"), make([]byte, size), 0o644); err != nil {
		t.Fatal(err)
	}
	runLcfs(t, c, "snapshot", "create", "before-the-upgrade")
	b := openInBrowser(t, program, runLcfs(t, c, "dashboard"))
	b.shows("#masters", "leads")
	b.shows("#masters", "follows")
	b.shows("#masters", status.ThisHost()+" · 127.")
	b.shows("#chunkservers", status.ThisHost()+" · 127.")
	b.shows("#facts", "Free for files")
	b.shows("#snapshots", "before-the-upgrade")
	b.shows("#events", "before-the-upgrade")
	b.shows("h1", "All is well.")

	png, err := b.screenshot(960, 545) // down to the servers
	if err == nil && *picture {
		err = os.WriteFile("../../docs/dashboard.png", png, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}
