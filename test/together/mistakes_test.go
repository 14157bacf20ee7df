package together

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// tryBackup restores a backup beside the working masters, and sends a chunkserver there by mistake.
// The trial must refuse that server.
func (r *rig) tryBackup() {
	data, addr := filepath.Join(r.TempDir(), "master"), cluster.FreeAddress()
	r.awaitSpare()
	r.awaitVoters()
	r.backUp()
	r.lcfs("restore", r.backupFile(), "--data-dir", data)
	_, endTrial := r.startByHand("master", "--data-dir", data, "--listen", addr, "--gossip=", "--http=")
	defer endTrial()
	r.awaitOwnStatus(data, "that the trial takes no chunkserver", func(s *status.Cluster) bool {
		return hasReason(s, "as the old masters have worked since the restore")
	})

	name := chooseOne(r, r.listServers("chunkserver")...)
	defer r.excuse("", chunkservers-1)()
	r.stopServer(name)
	args := []string{"chunkserver", "-v", "--master", addr, "--listen", cluster.FreeAddress(), "--gossip=", "--http="}
	for _, d := range chunkDisks {
		flag := "--disk="
		if d.ending == ".fast" {
			flag = "--fast-disk="
		}
		args = append(args, flag+r.dataDir(name)+d.ending)
	}
	log, endServer := r.startByHand(args...)
	defer endServer()
	cluster.Wait(r, "the trial to refuse "+name, func() error {
		if said, err := os.ReadFile(log); !strings.Contains(string(said), "takes no chunkserver") {
			return errors.Join(err, fmt.Errorf("%s says %s", name, said))
		}
		return nil
	})
	endServer()
	r.startServer()
	r.awaitSpare()
}

// restoreOlderFirst loses all masters, and restores an older backup before the right one. The files
// between the two backups must come back from the quarantine.
func (r *rig) restoreOlderFirst() {
	older, area, chunk := filepath.Join(r.TempDir(), "older"), chooseOne(r, areas...), ""
	r.settle(func() {
		r.storeFile(area+"/before", 10<<10)
		r.lcfs("backup", older)
		r.storeFile(area+"/between", 10<<10) // mostly in a chunk that the older backup knows as shorter
		r.closeChunks()
		r.storeBulk(area+"/newer", 3<<20)
	})
	r.recordBackup(func() {
		r.lcfs("backup", r.backupFile())
		info, err := r.inspect(filepath.Join(r.Mounts[0], area, "newer"))
		r.Must(err)
		chunk = info.Chunks[len(info.Chunks)-1].ID
	})
	r.restoreMastersAfter(func() {
		r.ExpectLoss(r, "mount-2") // it starts with the first of the two masters
		r.restoreFirstMaster(older)
		r.Up(r)
		cluster.Wait(r, "chunk "+chunk+" to be only in quarantine", func() error {
			held, _ := filepath.Glob(r.dataDir("chunkserver-*/quarantine/" + chunk + "*")) // valid patterns
			used, _ := filepath.Glob(r.dataDir("chunkserver-*/chunks/*/" + chunk + "*"))
			if len(held) == 0 || len(used) > 0 {
				return fmt.Errorf("the disks have %v and %v", held, used)
			}
			return nil
		})
	})
}

// startByHand starts a server that scripts/cluster-up does not know. end may be called twice.
func (r *rig) startByHand(args ...string) (log string, end func()) {
	r.note("  by hand: lcfs %s", strings.Join(args, " "))
	out, err := os.Create(filepath.Join(r.TempDir(), "log"))
	r.Must(err)
	defer out.Close()
	cmd := r.Command(args...)
	cmd.Env = append(cmd.Env, "LCFS_MASTER=", "LCFS_DATA_DIR=")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = out, out, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	r.Must(cmd.Start())
	return out.Name(), func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()         // the error is the signal
	}
}

// awaitOwnStatus waits for a good status from the master with this directory.
func (r *rig) awaitOwnStatus(dataDir, what string, good func(*status.Cluster) bool) {
	cluster.Wait(r, "the status to show "+what, func() error {
		cmd, s := r.Command("status", "--json", "--data-dir", dataDir), status.New()
		cmd.Env = append(cmd.Env, "LCFS_MASTER=")
		out, err := cmd.Output() // the exit status is the health
		if json.Unmarshal(out, s) != nil || !good(s) {
			return errors.Join(err, fmt.Errorf("it is %s", out))
		}
		return nil
	})
}

func hasReason(s *status.Cluster, text string) bool {
	return slices.ContainsFunc(s.Reasons, func(why status.Reason) bool { return strings.Contains(why.What, text) })
}
