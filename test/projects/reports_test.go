package projects

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// numbers are the use and the limits of a project, as one report shows them.
type numbers struct{ Bytes, Files status.Quota }

// TestReports compares all reports on a project with a known content, before and after a change.
func TestReports(t *testing.T) {
	r := newRig(t)
	r.project("create", "p", "--quota", "8M", "--files", 50, "--label", "films")
	r.project("create", "p/inner")
	r.shell(1, "mkdir p/dir bound; truncate -s 1G p/sparse")
	r.put(1, "p/dir/file", mib)
	r.put(2, "p/inner/file", 64*kib)
	r.wantReports(numbers{status.Quota{Used: mib + 64*kib, Limit: 8 * mib}, status.Quota{Used: 6, Limit: 50}})
	r.shell(1, "rm p/dir/file")
	r.project("set", "p", "--quota", "128K", "--files", 5)
	r.wantReports(numbers{status.Quota{Used: 64 * kib, Limit: 128 * kib}, status.Quota{Used: 5, Limit: 5}})
}

func (r *rig) wantReports(want numbers) {
	r.Helper()
	p := r.awaitUse("p", want.Bytes.Used, want.Files.Used)
	const df = "df -B1 --output=used,size,avail,iused,itotal,iavail "
	_, page, _ := strings.Cut(string(r.run(r.Command("dashboard", "--data-dir", r.Dir+"/data/"+r.Leader()))), "http://")
	page = "http://" + page[:strings.Index(page, "/")]
	for name, report := range map[string]func() numbers{
		"project list":      func() numbers { return numbers{p.Bytes, p.Files} },
		"df":                func() numbers { return r.parseDF(r.shell(3, df+"p")) },
		"df of a directory": func() numbers { return r.parseDF(r.shell(1, df+"p/dir")) },
		"df of a file":      func() numbers { return r.parseDF(r.shell(2, df+"p/sparse")) },
		"df of a bind mount": func() numbers {
			return r.parseDF(r.shell(0, "unshare -m sh -ec 'mount --bind p bound; "+df+"bound'"))
		},
		"metrics": func() numbers { return parseMetrics(r.get(page+"/metrics"), p) },
		"the page": func() numbers {
			var now struct{ Status status.Cluster }
			r.Must(json.Unmarshal(r.get(page+"/now.json"), &now))
			return projectNumbers(now.Status, p)
		},
		"status": func() numbers {
			var s status.Cluster
			out, _ := r.Command("status", "--json").Output() // the exit status is the health
			r.Must(json.Unmarshal(out, &s))
			return projectNumbers(s, p)
		},
	} {
		cluster.Wait(r, fmt.Sprintf("%s to show %+v", name, want), func() error {
			if got := report(); got != want {
				return fmt.Errorf("it shows %+v", got)
			}
			return nil
		})
	}
}

func (r *rig) parseDF(out string) (n numbers) {
	r.Helper()
	var bytes, files int64
	_, row, _ := strings.Cut(out, "\n")
	_, err := fmt.Sscan(row, &n.Bytes.Used, &n.Bytes.Limit, &bytes, &n.Files.Used, &n.Files.Limit, &files)
	if err != nil || bytes != n.Bytes.Limit-n.Bytes.Used || files != n.Files.Limit-n.Files.Used {
		r.Fatalf("the columns of df do not add up: %v\n%s", err, out)
	}
	return n
}

// parseMetrics returns 0 for a missing series.
func parseMetrics(text []byte, p status.Project) (n numbers) {
	for name, field := range map[string]*int64{"used_bytes": &n.Bytes.Used, "limit_bytes": &n.Bytes.Limit,
		"used_files": &n.Files.Used, "limit_files": &n.Files.Limit} {
		series := fmt.Sprintf(`lcfs_cluster_project_%s{label=%q,project="%s"} `, name, p.Label, p.ID)
		if line := regexp.MustCompile(regexp.QuoteMeta(series) + "(.*)").FindSubmatch(text); line != nil {
			value, _ := strconv.ParseFloat(string(line[1]), 64)
			*field = int64(value)
		}
	}
	return n
}

func projectNumbers(s status.Cluster, p status.Project) numbers {
	i := slices.IndexFunc(s.Projects, func(other status.Project) bool { return other.ID == p.ID })
	if i < 0 {
		return numbers{}
	}
	return numbers{s.Projects[i].Bytes, s.Projects[i].Files}
}

func (r *rig) get(url string) []byte {
	r.Helper()
	answer, err := http.Get(url)
	r.Must(err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	r.Must(err)
	return body
}
