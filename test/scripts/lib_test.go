package scripts

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// The tree of these tests asks for a Go that no machine has.
const (
	release = "go1.999.10"
	version = "v0.0.1-" + release + ".linux-" + runtime.GOARCH
	prelude = `set -euo pipefail; cd "$HOME"; . tree/scripts/lib.sh
go_release=` + release + ` go_sum_amd64=$SUM go_sum_arm64=$SUM
`
)

// A machine has a home, a tree without git, and only chosen programs on its PATH.
type machine struct {
	*testing.T
	home      string
	env       []string
	downloads atomic.Int32
}

func newMachine(t *testing.T, programs ...string) *machine {
	if runtime.GOARCH != "amd64" && runtime.GOARCH != "arm64" {
		t.Skip("the scripts download no Go for ", runtime.GOARCH)
	}
	t.Parallel()
	m := &machine{T: t, home: t.TempDir()}
	lib, err := os.ReadFile("../../scripts/lib.sh")
	m.must(err)
	m.write("tree/scripts/lib.sh", string(lib))
	m.write("tree/go.mod", "module lcfs\n\ngo 1.999.4\n")
	m.write("bin/id", "#!/bin/sh\necho 1000")
	for _, name := range append(programs, strings.Fields(
		"base64 chmod cp dirname env find flock mkdir mv rm sed sh sha256sum sort tr true uname xargs")...) {
		path, err := exec.LookPath(name)
		if err != nil && os.Getenv("CI") != "true" {
			t.Skip("needs ", name)
		}
		m.must(err)
		m.must(os.Symlink(path, filepath.Join(m.home, "bin", name)))
	}
	files := map[string]string{"bin/go": goProgram(release), "bin/gofmt": "#!/bin/sh\necho new gofmt",
		"pkg/tool/link": "#!/bin/sh", "src/_go.mod": "module std", "src/Z b.go": ""}
	packed, sum := m.pack(files)
	files["src/added.go"] = ""
	changed, _ := m.pack(files)
	proxy := m.serve(map[string][]byte{"good": packed, "changed": changed, "cut": packed, "page": []byte("<html>")})
	m.env = []string{"HOME=" + m.home, "PATH=" + m.home + "/bin", "SUM=" + sum, "PROXY=" + proxy,
		"GOPROXY=" + proxy + "/good", "GOTOOLCHAIN=local"}
	return m
}

func goProgram(name string) string { return "#!/bin/sh\necho go version " + name + " linux/any" }

// pack returns a toolchain as a module, and its sum as Go computes it.
func (m *machine) pack(files map[string]string) (packed []byte, sum string) {
	var buffer bytes.Buffer
	archive, list := zip.NewWriter(&buffer), sha256.New()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		path, content := "golang.org/toolchain@"+version+"/"+name, []byte(files[name])
		file, err := archive.Create(path)
		m.must(err)
		_, err = file.Write(content)
		m.must(err)
		fmt.Fprintf(list, "%x  %s\n", sha256.Sum256(content), path)
	}
	m.must(archive.Close())
	return buffer.Bytes(), "h1:" + base64.StdEncoding.EncodeToString(list.Sum(nil))
}

// serve starts a proxy for each archive, below the address that it returns. "cut" sends only half.
func (m *machine) serve(archives map[string][]byte) string {
	mux := http.NewServeMux()
	for name, packed := range archives {
		mux.HandleFunc("/"+name+"/golang.org/toolchain/@v/"+version+".zip", func(w http.ResponseWriter, _ *http.Request) {
			m.downloads.Add(1)
			w.Header().Set("Content-Length", strconv.Itoa(len(packed)))
			if name == "cut" {
				_, _ = w.Write(packed[:len(packed)/2])
				return
			}
			_, _ = w.Write(packed)
		})
	}
	server := httptest.NewServer(mux)
	m.Cleanup(server.Close)
	return server.URL
}

func (m *machine) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

// write has another process write the file: a program that this process has open cannot start.
func (m *machine) write(name, content string) {
	cmd := exec.Command("install", "-D", "/dev/stdin", filepath.Join(m.home, name))
	cmd.Stdin = strings.NewReader(content)
	m.must(cmd.Run())
}

// run checks whether a script succeeds, and that it prints the wanted text.
func (m *machine) run(script string, succeeds bool, want string) {
	m.Helper()
	cmd := exec.Command("bash", "-c", prelude+script)
	cmd.Env = m.env
	if said, err := cmd.CombinedOutput(); (err == nil) != succeeds || !strings.Contains(string(said), want) {
		m.Errorf("%s\nends with %v, and should print %q:\n%s", script, err, want, said)
	}
}

func (m *machine) wantDownloads(want int32) {
	m.Helper()
	if got := m.downloads.Load(); got != want {
		m.Errorf("%d downloads, want %d", got, want)
	}
}

// TestDownloadOnce has several scripts start at once, after one that was killed in its download.
func TestDownloadOnce(t *testing.T) {
	for _, installed := range []string{"none", "go1.19.8", "go1.999rc1", "go1.999.3"} {
		t.Run(installed, func(t *testing.T) {
			m := newMachine(t, "curl", "unzip")
			if installed != "none" {
				m.write("bin/go", goProgram(installed))
				m.write("bin/gofmt", "#!/bin/sh\necho old gofmt")
			}
			m.write(".cache/lcfs-tools/"+release+".new/golang.org/toolchain@"+version+"/half", "")
			var all sync.WaitGroup
			for range 3 {
				all.Go(func() {
					m.run(`export GOROOT=/old; need_go; cd .cache/lcfs-tools/$go_release; pkg/tool/link; [ -s src/go.mod ]
sh -c 'go version; gofmt; echo "GOROOT=$GOROOT."'`, true, release+" linux/any\nnew gofmt\nGOROOT=.")
				})
			}
			all.Wait()
			m.run("need_go; go version", true, release)
			m.wantDownloads(1)
		})
	}
}

func TestInstalledGoStays(t *testing.T) {
	m := newMachine(t)
	for _, installed := range []string{"go1.999.4", "go1.999.11", "go1.1000rc1", "devel go1.1000-0123abc"} {
		m.write("bin/go", goProgram(installed))
		m.run("need_go; go version; [ ! -e .cache ]", true, installed)
	}
	m.wantDownloads(0)
}

// TestBadDownloads: a failure leaves nothing but the lock. Then the proxies come from 'go env -w'.
func TestBadDownloads(t *testing.T) {
	m := newMachine(t, "curl", "unzip")
	for proxy, want := range map[string]string{"$PROXY/changed": "instead of h1:", "$PROXY/page": "cannot unpack",
		"$PROXY/cut": "no proxy in GOPROXY", "$PROXY/empty,direct": "no proxy in GOPROXY",
		"off,$PROXY/good": "no proxy in GOPROXY"} {
		m.run("GOPROXY="+proxy+"; need_go", false, want)
		m.run("cd .cache/lcfs-tools; echo left: *", true, "left: go.lock\n")
	}
	m.write(".config/go/env", "")
	m.run(`echo "GOPROXY=$PROXY/empty,$PROXY/cut|$PROXY/good/,direct" >.config/go/env; unset GOPROXY
[[ $(go_proxies) == $PROXY* ]]; need_go; go version`, true, release+" linux")
}

// TestOtherDownloadTools has what a standard Debian has, in the place of curl and unzip.
func TestOtherDownloadTools(t *testing.T) {
	for _, path := range []string{"/usr/bin/wget", "/usr/bin/python3"} {
		if _, err := os.Stat(path); err != nil {
			t.Skip("needs ", path)
		}
	}
	m := newMachine(t, "wget")
	m.must(os.Symlink("/usr/bin/python3", m.home+"/bin/python3"))
	m.run("need_go; gofmt", true, "new gofmt")
}

// TestMissingPackages: one command installs all that is missing, and sudo runs it if it may.
func TestMissingPackages(t *testing.T) {
	if _, err := os.Stat("/var/lib/dpkg"); err != nil {
		t.Skip("needs Debian or Ubuntu")
	}
	m := newMachine(t)
	m.write("bin/apt-get", "#!/bin/sh\necho \"$BY $*\" >>installed")
	m.run("need fusermount3=fuse3 curl=curl", false, "as root: apt-get update && apt-get install -y fuse3 curl unzip\n")
	m.write("bin/sudo", "#!/bin/sh\nexit 1")
	m.run("need_go", false, "as root: apt-get update && apt-get install -y curl unzip\n")
	m.write("bin/sudo", "#!/bin/sh\n[ $1 = -n ] || BY=root \"$@\"")
	m.run(`need fusermount3=fuse3; sed 's/ -.*=600//' installed`, true, "root install fuse3 curl unzip\n")
}

// TestToolNotInstalled has "go install" fail. The script must name the tool, and end.
func TestToolNotInstalled(t *testing.T) {
	m := newMachine(t, "mktemp", "rmdir")
	m.write("bin/go", "#!/bin/sh\nexit 1")
	m.run(`tool=$(go_tool tool v1.0.0 some/tool)`, false, "cannot install some/tool@v1.0.0")
}
