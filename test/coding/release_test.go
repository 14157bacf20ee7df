package coding

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/heal"
)

// TestUpgradeOfLastRelease follows docs/11-upgrade.md while programs write. The cluster has two
// volumes, shards, a project, snapshots and an offsite copy, all from the last release.
func TestUpgradeOfLastRelease(t *testing.T) {
	if why := cluster.Unavailable(); why != "" || testing.Short() {
		t.Skip("building an earlier release is slow;", why)
	}
	old, programs := cluster.Release(t, cluster.LastRelease), map[string]string{}
	masters := []string{"master-1", "master-2", "master-3"}
	servers := []string{heal.Server(0), heal.Server(1), heal.Server(2), heal.Server(3)}
	for _, name := range slices.Concat(masters, servers, []string{"mount-1", "mount-2"}) {
		programs[name] = old
	}
	r := newEmptyRig(t, cluster.Config{Masters: 3, Chunkservers: 4, Replicas: 2, Programs: programs})
	r.write("large", least+1)
	r.Remount(0)
	r.Cleanup(func() { r.runScript("", `for m in hr copy; do ! mountpoint -q $m || lcfs umount $m; done`) })
	r.runScript(old, `mkdir hr copy mnt/1/docs; lcfs set coding=on coding-after=0s
		lcfs volume create hr | lcfs mount --volume hr --join - hr; cp env hr/file
		lcfs project create mnt/1/project --quota 1G; cp env mnt/1/project/file
		for f in a b c d; do echo good >mnt/1/docs/$f; done; lcfs snapshot create good
		echo bad >mnt/1/docs/a; mv mnt/1/docs/{b,locked}; lcfs sync mnt/1; lcfs offsite run ./usb`)
	r.awaitForm(form{shards: 3})
	r.Votes(2)
	r.awaitHealth()
	checkLogs := []func(){r.keepAppending("mnt/1/project/log", "mnt/2/project/log"), r.keepAppending("hr/log", "hr/log")}
	r.runScript(old, `lcfs snapshot create before-the-upgrade; lcfs backup before.backup`)
	promised := r.listFieldsAndMetrics(old)

	r.runScript("", `for m in mnt/1 mnt/2 hr; do lcfs mount --replace $m; done; rm mnt/1/docs/c`)
	leader := r.Leader()
	followers := slices.DeleteFunc(masters, func(name string) bool { return name == leader })
	for _, name := range slices.Concat(servers, followers, []string{leader}) {
		r.restart(name)
	}
	r.AwaitStatus("no process to restart", func(s *status.Cluster) bool { return s.Upgrade.CountProcesses() == 0 })
	r.lcfs(0, "backup", filepath.Join(r.Dir, "after.backup")) // a restart ends the metric of backups
	cluster.Wait(r, "the fields and metrics of the last release", func() error {
		present := r.listFieldsAndMetrics("")
		gone := slices.DeleteFunc(slices.Sorted(maps.Keys(promised)), func(name string) bool { return present[name] })
		if len(gone) > 0 {
			return fmt.Errorf("these are gone: %q", gone)
		}
		return nil
	})
	for _, check := range checkLogs {
		check()
	}
	r.awaitSuccess("", "verify hr")

	r.runScript("", `echo bad >mnt/1/docs/d; lcfs undo --by creator --since good --yes mnt/1/docs
		test "$(cat mnt/2/docs/{a,b,c,d} | xargs)" = "good good good good"; test ! -e mnt/2/docs/locked
		cmp env hr/file; cmp env hr/.snapshots/good/file; cmp env mnt/2/project/file
		lcfs offsite run ./usb; lcfs offsite check --all ./usb
		lcfs mount --offsite ./usb --from 1 copy; cmp {copy,mnt/2}/large; grep bad copy/docs/a; lcfs umount copy
		lcfs mount --offsite ./usb --from 1 --volume hr copy; cmp env copy/file
		lcfs snapshot delete before-the-upgrade`)
	r.checkFiles(1)
	r.Sound()
}

// restart ends a process as its service would, and starts bin/lcfs in its place.
func (r *rig) restart(name string) {
	r.Helper()
	r.Must(r.SetProgram(name, ""))
	r.End(name)
	r.Up(r)
	r.awaitHealth()
}

// runScript runs shell commands in the cluster's directory, and returns their standard output.
// There, lcfs is the given program; "" is bin/lcfs.
func (r *rig) runScript(program, script string) string {
	r.Helper()
	return harness.Text(r, r.prepareScript(program, script))
}

// awaitSuccess repeats a command of lcfs while it finds servers away, as it may on a busy machine.
// The output of such a run has fields that go again. Any other failure ends the test.
func (r *rig) awaitSuccess(program, command string) (out []byte) {
	r.Helper()
	const degraded, unavailable = 3, 4 // exit statuses
	cluster.Wait(r, "lcfs "+command, func() (err error) {
		var exit *exec.ExitError
		if out, err = r.prepareScript(program, "lcfs "+command).Output(); errors.As(err, &exit) {
			err = fmt.Errorf("%w\n%s%s", err, out, exit.Stderr)
			if code := exit.ExitCode(); code == degraded || code == unavailable && strings.HasPrefix(command, "status") {
				return err
			}
		}
		r.Must(err)
		return nil
	})
	return out
}

func (r *rig) prepareScript(program, script string) *exec.Cmd {
	cmd := r.Command()
	if program == "" {
		program = cmd.Path
	}
	cmd.Path, cmd.Dir = "/bin/bash", r.Dir
	cmd.Args = []string{"bash", "-exc", `lcfs() { "$0" "$@"; }; ` + script, program}
	return cmd
}

// keepAppending appends to a file that stays open. check ends that, and reads the file at another
// path. Both paths are relative to the cluster's directory.
func (r *rig) keepAppending(path, otherPath string) (check func()) {
	f, err := os.Create(filepath.Join(r.Dir, path))
	r.Must(err)
	var written bytes.Buffer
	var writer sync.WaitGroup
	done := make(chan struct{})
	writer.Go(func() {
		for i := 0; err == nil; i++ {
			if _, err = io.CopyN(io.MultiWriter(f, &written), rand.Reader, 3000); err == nil && i%4 == 0 {
				err = f.Sync()
			}
			select {
			case <-done:
				return
			case <-time.After(200 * time.Millisecond): // spares the processors
			}
		}
	})
	stop := sync.OnceFunc(func() { close(done); writer.Wait(); err = errors.Join(err, f.Sync(), f.Close()) })
	r.Cleanup(stop)
	return func() {
		r.Helper()
		stop()
		r.Must(errors.Join(err, dropPageCache(filepath.Join(r.Dir, otherPath))))
		if got, err := os.ReadFile(filepath.Join(r.Dir, otherPath)); err != nil || !bytes.Equal(got, written.Bytes()) {
			r.Errorf("%s has %d bytes, which are not the %d written ones: %v", otherPath, len(got), written.Len(), err)
		}
	}
}

// listFieldsAndMetrics returns the names and types of the fields that commands print, and those of
// the servers' metrics.
func (r *rig) listFieldsAndMetrics(program string) map[string]bool {
	r.Helper()
	names := map[string]bool{}
	for _, command := range []string{"status", "set", "events", "snapshot list", "snapshot schedule", "volume list",
		"project list mnt/1", "key list --mount mnt/1", "info mnt/1/large", "verify mnt/1/docs",
		"snapshot diff good now mnt/1/docs", "log --since good mnt/1/docs", "offsite list ./usb",
		"undo --by creator --since good --dry-run mnt/1/docs", "restore-files --from good --dry-run mnt/1/docs"} {
		var value any
		out := r.awaitSuccess(program, command+" --json")
		r.Must(json.NewDecoder(bytes.NewReader(out)).Decode(&value))
		addFields(names, command+": ", value)
	}
	s := r.AwaitStatus("the servers", func(s *status.Cluster) bool { return s.Health == status.Healthy })
	var addresses []string
	for _, c := range s.Chunkservers { // a server has the latency of its disk only after an operation
		addresses = append(addresses, c.Addr)
	}
	for _, m := range s.Masters {
		addresses = append(addresses, m.Addr)
	}
	for _, address := range addresses {
		a := netip.MustParseAddrPort(address)
		reply, err := http.Get(fmt.Sprintf("http://%s:%d/metrics", a.Addr(), a.Port()+2)) // see scripts/cluster-up
		r.Must(err)
		text, err := io.ReadAll(reply.Body)
		r.Must(errors.Join(err, reply.Body.Close()))
		for line := range strings.Lines(string(text)) {
			if metric, is := strings.CutPrefix(line, "# TYPE lcfs_"); is {
				names["lcfs_"+strings.TrimSpace(metric)] = true
			}
		}
	}
	delete(names, "lcfs_cluster_master_unreachable gauge") // exists only while a master is unreachable
	return names
}

// passingFields come and go while a busy machine works, or their content does.
var passingFields = []string{"reasons", "waits", "balance", "uncoded", "hindrance", "remedy", "trouble", "unreached",
	"without_leader"}

func addFields(names map[string]bool, path string, value any) {
	names[fmt.Sprintf("%s %T", path, value)] = true
	switch value := value.(type) {
	case []any:
		for _, v := range value {
			addFields(names, path+"[]", v)
		}
	case map[string]any:
		for name, v := range value {
			if !slices.Contains(passingFields, name) {
				addFields(names, path+"."+name, v)
			}
		}
	}
}
