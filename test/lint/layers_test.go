// Package lint enforces the project's own rules for the whole module, as tests. The rules say which
// package may import which, require a comment for every package, limit the length of files,
// functions and lines, and check the pages. The tests only read the sources.
package lint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// layers lists the folders of the module from the highest to the lowest. A package imports only
// from its own folder and from lower layers. Folders of one layer never import one another where
// the layer is sealed, and never mutually elsewhere. In every layer, pkg imports only pkg.
var layers = []struct {
	folders []string
	sealed  bool
}{
	{folders: []string{"test"}},
	{folders: []string{"cmd/lcfs"}}, // without the folders that other lines name
	{folders: commandFolders("mountcmd", "servercmd", "admincmd", "projectcmd", "filecmd", "keycmd", "offsitecmd",
		"volumecmd", "clientcmd", "keyfilecmd", "statuscmd", "topcmd", "hint", "complete"), sealed: true},
	{folders: commandFolders("notify")},
	{folders: commandFolders("target")},
	{folders: commandFolders("destination")},
	{folders: commandFolders("membership")},
	{folders: commandFolders("settings", "process", "ruleflags"), sealed: true},
	{folders: commandFolders("cli")},
	{folders: commandFolders("bucket", "csi", "daemon", "holder", "host", "suspend", "systemd", "treecopy",
		"transfer", "sftpfs", "sshport")},
	{folders: []string{"embedded"}},
	{folders: []string{"fs", "chunkserver", "master"}, sealed: true},
	{folders: []string{"internal/offsite"}},
	{folders: []string{"pkg/client", "pkg/lane", "internal/reach", "pkg/plainhttp"}},
	{folders: []string{"pkg/wire", "pkg/inside", "pkg/member", "pkg/pki", "internal/top"}},
	{folders: []string{"pkg/keys", "internal/synclog", "internal/status", "internal/keydir", "pkg/rundir"}},
	{folders: []string{"pkg/seal", "pkg/merkle", "pkg/disk", "pkg/locks", "pkg/disktest", "internal/handover",
		"internal/upkeep"}},
	{folders: []string{"pkg/meta", "pkg/ranges", "pkg/buf", "pkg/fault", "pkg/tally", "pkg/erasure",
		"internal/allowance", "internal/clustersetting", "internal/election", "internal/when",
		"pkg/slots", "pkg/version", "internal/diskstall", "pkg/ownaddr"}, sealed: true},
	{folders: []string{"pkg/lcfs", "pkg/fields", "pkg/lookup", "internal/filecmp", "pkg/wait", "pkg/units",
		"internal/retention", "internal/undoplan", "pkg/platform",
		"pkg/mountpoint"}, sealed: true},
}

func commandFolders(names ...string) (folders []string) {
	for _, name := range names {
		folders = append(folders, "cmd/lcfs/internal/"+name)
	}
	return folders
}

// soleImporters names, for libraries that shape the code around them, the only folders that may
// know them.
var soleImporters = map[string][]string{
	"github.com/hanwen/go-fuse": {"fs/internal/fusefs", "test/bench/nullfs", "test/harness/lossfs",
		"test/conformance", "test/bench/disks"},
	"github.com/hashicorp/raft": {"master/internal/consensus"},
	"go.etcd.io/bbolt":          {"master/internal/state/boltstore"},
	"github.com/hashicorp/serf": {"pkg/member"},
	"github.com/pkg/sftp":       {"cmd/lcfs/internal/sftpfs"},
	"filippo.io/age":            {"pkg/keys"},
	"github.com/minio/minio-go": {"cmd/lcfs/internal/bucket", "test/harness/s3"},
	"google.golang.org/grpc": {"pkg/wire", "pkg/inside", "pkg/client", "master", "chunkserver", "fs/internal/session",
		"cmd/lcfs/internal/csi", "test/kubernetes/standin"},
	"lcfs/master/internal/consensus/logstore":     {"master/internal/consensus"}, // its methods are raft's
	"github.com/container-storage-interface/spec": {"cmd/lcfs/internal/csi", "test/kubernetes/standin"},
}

// pkg is what the rules need of a package; Imports are those of its sources, not of its tests.
type pkg struct {
	ImportPath   string
	Dir          string
	Imports      []string
	GoFiles      []string
	TestGoFiles  []string
	XTestGoFiles []string
}

const module = "lcfs/"

// TestImports holds the layer order, the absence of mutual imports and the sole importers.
func TestImports(t *testing.T) {
	for _, problem := range checkImports(listPackages(t)) {
		t.Error(problem)
	}
}

// TestCheckImports plants bad imports in a made-up graph, each of which must be found, and
// good ones, which must not.
func TestCheckImports(t *testing.T) {
	for _, c := range []struct {
		name string
		pkgs []pkg
		want string
	}{
		{"downwards", []pkg{{ImportPath: "lcfs/fs", Imports: []string{"fmt", "lcfs/pkg/client",
			"lcfs/fs/internal/ops"}}}, ""},
		{"within a layer", []pkg{{ImportPath: "lcfs/pkg/wire", Imports: []string{"lcfs/pkg/pki"}}}, ""},
		{"upwards", []pkg{{ImportPath: "lcfs/pkg/seal", Imports: []string{"lcfs/pkg/wire"}}},
			"lcfs/pkg/seal must not import lcfs/pkg/wire"},
		{"between services", []pkg{{ImportPath: "lcfs/fs/internal/ops", Imports: []string{"lcfs/master"}}},
			"lcfs/fs/internal/ops must not import lcfs/master"},
		{"between commands", []pkg{{ImportPath: "lcfs/cmd/lcfs/internal/keycmd",
			Imports: []string{"lcfs/cmd/lcfs/internal/target", "lcfs/cmd/lcfs/internal/mountcmd"}}},
			"lcfs/cmd/lcfs/internal/keycmd must not import lcfs/cmd/lcfs/internal/mountcmd"},
		{"low layer", []pkg{{ImportPath: "lcfs/pkg/meta", Imports: []string{"lcfs/pkg/ranges"}}},
			"lcfs/pkg/meta must not import lcfs/pkg/ranges"},
		{"pkg and a lower part of internal", []pkg{{ImportPath: "lcfs/pkg/client",
			Imports: []string{"lcfs/internal/when"}}}, "lcfs/pkg/client must not import lcfs/internal/when"},
		{"mutual", []pkg{
			{ImportPath: "lcfs/pkg/wire", Imports: []string{"lcfs/pkg/pki/names"}},
			{ImportPath: "lcfs/pkg/pki", Imports: []string{"lcfs/pkg/wire/frame"}},
		}, "pkg/pki and pkg/wire import one another"},
		{"sole importer", []pkg{{ImportPath: "lcfs/master", Imports: []string{"go.etcd.io/bbolt"}}},
			"lcfs/master must not import go.etcd.io/bbolt"},
		{"subpackage of a library", []pkg{{ImportPath: "lcfs/fs",
			Imports: []string{"github.com/hanwen/go-fuse/v2/fuse"}}},
			"lcfs/fs must not import github.com/hanwen/go-fuse/v2/fuse"},
		{"allowed importer", []pkg{{ImportPath: "lcfs/master/internal/state/boltstore",
			Imports: []string{"go.etcd.io/bbolt"}}}, ""},
		{"the log and raft", []pkg{{ImportPath: "lcfs/master/internal/consensus/logstore",
			Imports: []string{"github.com/hashicorp/raft"}}}, ""},
		{"the log past consensus", []pkg{{ImportPath: "lcfs/master",
			Imports: []string{"lcfs/master/internal/consensus/logstore"}}},
			"lcfs/master must not import lcfs/master/internal/consensus/logstore"},
		{"unknown folder", []pkg{{ImportPath: "lcfs/pkg/util"}}, "lcfs/pkg/util belongs to no layer"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := checkImports(c.pkgs)
			if c.want == "" && len(got) > 0 {
				t.Errorf("found %q in a good graph", got)
			}
			if c.want != "" && (len(got) != 1 || !strings.HasPrefix(got[0], c.want)) {
				t.Errorf("found %q, want one problem that starts with %q", got, c.want)
			}
		})
	}
}

// checkImports returns a line for each import that breaks a rule.
func checkImports(pkgs []pkg) []string {
	var problems []string
	edges := map[[2]string]bool{} // between folders of one layer
	for _, p := range pkgs {
		from, folder := layerOf(p.ImportPath)
		if from < 0 {
			problems = append(problems, fmt.Sprintf("%s belongs to no layer; give it one in test/lint", p.ImportPath))
			continue
		}
		for _, imported := range p.Imports {
			if library, importers := solelyImported(imported); library != "" {
				if !slices.ContainsFunc(importers, func(f string) bool { return within(p.ImportPath, module+f) }) {
					problems = append(problems, fmt.Sprintf("%s must not import %s: only %s may", p.ImportPath,
						imported, strings.Join(importers, ", ")))
				}
			}
			if !strings.HasPrefix(imported, module) {
				continue
			}
			to, other := layerOf(imported)
			isUpward := to < from && to >= 0
			breaksSeal := to == from && other != folder && layers[from].sealed
			leavesGround := within(p.ImportPath, module+"pkg") && !within(imported, module+"pkg")
			if isUpward || breaksSeal || leavesGround {
				problems = append(problems, fmt.Sprintf("%s must not import %s: see the layers in test/lint",
					p.ImportPath, imported))
			} else if to == from && other != folder {
				edges[[2]string{folder, other}] = true
			}
		}
	}
	for edge := range edges {
		if edge[0] < edge[1] && edges[[2]string{edge[1], edge[0]}] {
			problems = append(problems, fmt.Sprintf("%s and %s import one another", edge[0], edge[1]))
		}
	}
	return problems
}

// layerOf returns the index in layers and the innermost folder that the package is in, or -1.
func layerOf(importPath string) (index int, innermost string) {
	index = -1
	for i, layer := range layers {
		for _, folder := range layer.folders {
			if within(importPath, module+folder) && len(folder) > len(innermost) {
				index, innermost = i, folder
			}
		}
	}
	return index, innermost
}

func solelyImported(importPath string) (library string, importers []string) {
	for library, importers := range soleImporters {
		if within(importPath, library) {
			return library, importers
		}
	}
	return "", nil
}

func within(importPath, folder string) bool {
	return importPath == folder || strings.HasPrefix(importPath, folder+"/")
}

// listPackages returns every package of the module.
func listPackages(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-e", "-json=ImportPath,Dir,Imports,GoFiles,TestGoFiles,XTestGoFiles",
		module+"...")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var pkgs []pkg
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return pkgs
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
}
