package servercmd

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/host"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// TestAwaitLock gives up beside a command that runs, and outwaits one that is ending.
func TestAwaitLock(t *testing.T) {
	dir := t.TempDir()
	first, err1 := os.Open(dir)
	second, err2 := os.Open(dir)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	synctest.Test(t, func(t *testing.T) {
		if !awaitLock(t.Context(), first) || awaitLock(t.Context(), second) {
			t.Fatal("the first command does not have the lock alone")
		}
		time.AfterFunc(time.Second, func() { _ = disk.Unlock(first) }) // the next check shows a failure
		if !awaitLock(t.Context(), second) {
			t.Error("the second command has not waited")
		}
	})
}

// TestFastDisks runs the steps of 'lcfs cluster join' that concern disks, again and again on one
// machine.
func TestFastDisks(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(t.TempDir())
	dir, err := os.Getwd()
	must(errors.Join(err, os.WriteFile("lcfs.toml", nil, 0o600)))
	ca, err := pki.NewCA(lcfs.NewClusterID())
	must(err)
	identity, err := ca.NewIdentity(lcfs.RoleChunkserver, "c", time.Now())
	must(err)
	for _, run := range [][2]string{
		{"--fast-disk ssd --disk a", "[a ssd] [ssd]"},
		{"--disk b", "[a ssd b] [ssd]"},
		{"--fast-disk ssd2 --fast-disk b", "[a ssd b ssd2] [ssd ssd2 b]"},
		{"", "[a ssd b ssd2] [ssd ssd2 b]"},
	} {
		root, mount, join := &cobra.Command{Use: "lcfs"}, &cobra.Command{Use: "mount"}, &cobra.Command{Use: "join"}
		mount.Flags().String("state-dir", dir, "")
		root.AddCommand(masterCommand(), chunkserverCommand(), mount, join)
		p := &machinePlan{cmd: join}
		p.declareFlags(join)
		config := root.PersistentFlags().String("config", "", "")
		t.Setenv("LCFS_CONFIG", "")
		must(errors.Join(join.ParseFlags(strings.Fields(run[0])), p.readFlags()))
		*config = dir + "/lcfs.toml" // in place of the machine's file
		must(p.readSettings())
		must(host.WriteSettings("lcfs.toml", p.settings))
		if got := strings.ReplaceAll(fmt.Sprint(p.chunks.Disks, p.chunks.FastDisks), dir+"/", ""); got != run[1] {
			t.Fatalf("after %q, the disks are %s, want %s", run[0], got, run[1])
		}
		if !chunkserver.Exists("a") {
			must(chunkserver.Setup(p.chunks, identity, nil))
		}
		must(p.setUpDisks(nil))
		for _, disk := range p.chunks.Disks {
			if !chunkserver.Exists(disk) {
				t.Errorf("after %q, %s is not set up", run[0], disk)
			}
		}
	}
}
