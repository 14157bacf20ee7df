package together

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// handOffBytes passes bytes from mount to mount without any sync or close: by a lock on another
// file, and by a rename of an open file.
func (r *rig) handOffBytes() {
	dir := chooseOne(r, areas...) + "/handoff"
	r.removeAll(dir)
	r.Must(os.Mkdir(filepath.Join(r.anyMount(), dir), 0o755))
	open := func(mount, name string) *os.File {
		f, err := os.OpenFile(filepath.Join(mount, dir, name), os.O_RDWR|os.O_CREATE, 0o644)
		r.Must(err)
		return f
	}
	var guards, tables []*os.File
	for _, mount := range r.Mounts {
		guard, table := open(mount, "lock"), open(mount, "table")
		defer guard.Close()
		defer table.Close()
		guards, tables = append(guards, guard), append(tables, table)
	}
	var records []byte
	for n := range 6 {
		guard, table := guards[n%len(guards)], tables[n%len(tables)]
		r.Must(unix.Flock(int(guard.Fd()), unix.LOCK_EX))
		end, err := table.Seek(0, io.SeekEnd)
		r.Must(err)
		if end != int64(len(records)) {
			r.Fatalf("the next holder of the lock sees %d of %d bytes in %s", end, len(records), table.Name())
		}
		records = fmt.Appendln(records, "record", n)
		_, err = table.Write(records[end:])
		r.Must(err)
		r.Must(unix.Flock(int(guard.Fd()), unix.LOCK_UN))
	}

	draft := open(r.Mounts[0], "draft")
	defer draft.Close()
	_, err := draft.Write(records)
	r.Must(err)
	r.Must(os.Rename(draft.Name(), filepath.Join(r.Mounts[0], dir, "result")))
	got, err := os.ReadFile(filepath.Join(r.Mounts[1], dir, "result"))
	r.Must(err)
	if string(got) != string(records) {
		r.Fatalf("another mount reads %q in a renamed file, want %q", got, records)
	}
	r.owner.store(dir+"/lock", []byte{})
	r.owner.store(dir+"/table", records)
	r.owner.store(dir+"/result", records)
}
