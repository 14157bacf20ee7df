// Package page tests the masters' web page in a real browser. picture.sh makes the README's picture
// of it.
package page

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/pkg/version"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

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
		if err == nil && (!strings.Contains(text, words) || strings.Contains(text, "NaN")) {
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
	b.shows("#machines", "chunkserver-3")
	b.shows("#health.good", "HEALTHY")
	b.shows("#reasons", "The files have no backup outside the cluster.")
	b.shows("#facts", "In the volume\n1 MiB\n1 file or directory")
	b.shows("#facts", "Last offsite copy\nnone")
	b.shows("#settings", "7d")
	runLcfs(t, c, "mount", "--replace", c.Mounts[0])
	b.shows("#mounts", "on request (version")
	showsProjects(t, c, b)
	runLcfs(t, c, "volume", "create", "hr", "--quota", "1M")
	b.shows("#volumes td", "never mounted")
	b.shows("#volumes td:nth-child(2)", "of 1 MiB")
	runLcfs(t, c, "snapshot", "create")
	if err := os.Truncate(filepath.Join(c.Mounts[0], "file"), 0); err != nil {
		t.Fatal(err)
	}
	b.shows("#facts", "in snapshots\n1 MiB")
	b.shows("#mounts", "iB in all")
	runLcfs(t, c, "offsite", "run", filepath.Join(c.Dir, "<i>usb"))
	b.shows("#facts", "/<i>usb")
	b.shows("#events", "has a complete offsite copy")

	c.Kill(t, "chunkserver-2")
	b.shows("h1", "chunkserver-2 is dead.")
	b.shows("#machines .card.bad", "chunkserver-2\ndead")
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
	b.shows("#projects tr:nth-child(2)", "Unnamed project")
	b.shows("#events", `"<b>films" is full`)
	b.shows("h1", "the cluster needs attention")
	runLcfs(t, c, "project", "delete", plain)
	runLcfs(t, c, "project", "delete", films)
	b.shows("#quotas[hidden]", "Projects")
}

// TestThreeMasters checks the page of the cluster that docs/03-cluster.md sets up, and then the
// facts that remain without a leader.
func TestThreeMasters(t *testing.T) {
	program := findChromium(t)
	c := cluster.New(t, cluster.Config{Masters: 3, Chunkservers: 3, Replicas: 3, Mounts: 1})
	if err := os.WriteFile(filepath.Join(c.Mounts[0], "file"), make([]byte, 1<<20), 0o644); err != nil {
		t.Fatal(err)
	}
	runLcfs(t, c, "snapshot", "create", "before-the-upgrade")
	runLcfs(t, c, "key", "rename", "creator", "<u>desk", "--mount", c.Mounts[0])
	var page struct{ URL string }
	out := runLcfs(t, c, "dashboard", "--json", "--data-dir", filepath.Join(c.Dir, "data", "master-2"))
	if err := json.Unmarshal([]byte(out), &page); err != nil {
		t.Fatal(err)
	}
	b := openInBrowser(t, program, page.URL)
	for _, words := range []string{status.ThisHost() + "\n127.", "leads", "follows", "chunkserver-3",
		"lcfs " + version.Release} {
		b.shows("#machines li:only-child", words)
	}
	b.shows("#facts", "Free for files")
	b.shows("#snapshots", "before-the-upgrade")
	b.shows("#events", "before-the-upgrade")
	runLcfs(t, c, "set", "coding-after=48h")
	b.shows("#settings", "coding-after\n2d")
	b.shows("h1", "All is well.")

	runLcfs(t, c, "unmount", c.Mounts[0])
	c.Kill(t, "master-1")
	c.Kill(t, "master-3")
	b.shows("#health.bad", "No master leads.")
	b.shows("#settings", "coding-after\n2d")
	b.shows("#keys", "<u>desk")
}
