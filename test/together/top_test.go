package together

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"lcfs/internal/top"
	"lcfs/test/cluster"
)

// findLockHolder lets one mount wait for the other one's lock, and asks 'lcfs top' and 'lcfs info'.
func (r *rig) findLockHolder() {
	dir := chooseOne(r, areas...) + "/queue"
	r.removeAll(dir)
	r.Must(os.Mkdir(filepath.Join(r.anyMount(), dir), 0o755))
	defer r.removeAll(dir)
	var files []*os.File
	for _, mount := range r.Mounts {
		f, err := os.OpenFile(filepath.Join(mount, dir, "lock"), os.O_RDWR|os.O_CREATE, 0o644)
		r.Must(err)
		defer f.Close()
		files = append(files, f)
	}
	r.Must(syscall.Flock(int(files[0].Fd()), syscall.LOCK_EX))
	granted := make(chan error, 1)
	go func() { granted <- syscall.Flock(int(files[1].Fd()), syscall.LOCK_EX) }()
	cluster.Wait(r, "top and info to name the lock", func() error {
		var report top.Report
		var info top.FileLocks
		r.Must(json.Unmarshal(r.lcfs("top", "--once", "--json", r.Mounts[1]), &report))
		r.Must(json.Unmarshal(r.lcfs("info", "--json", files[1].Name()), &info))
		waits := slices.ContainsFunc(report.Dirs, func(d top.Dir) bool { return d.Path == dir && d.Cause == top.Lock })
		isListed := len(info.Locks) == 2 && !info.Locks[0].ThisMount && info.Locks[1].State == top.Waiting
		if !waits || !isListed {
			return fmt.Errorf("the directories are %+v, and the locks %+v", report.Dirs, info)
		}
		return nil
	})
	r.Must(files[0].Close())
	r.Must(<-granted)
}
