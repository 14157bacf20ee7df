package sim

import (
	"bytes"
	"errors"
	"path"
	"testing"
)

// TestSalvageInFullVolume loses a write while another mount uses up the volume's quota, which also
// holds for lost+found. The mount must keep the bytes until there is room.
func TestSalvageInFullVolume(t *testing.T) {
	disk := newDisk(t)
	inVirtualTime(t, func(t *testing.T) {
		content := bytes.Repeat([]byte("lost"), 20_000)
		c := newCluster(t, disk, 1, 1, 1, 1)
		c.main = c.createVolume("small", 100_000)
		s := newSimulation(c, 1, 2)
		away, other := s.workers[0], s.workers[1]
		write := func(w *worker, name string) {
			f, err := w.Open(name, true)
			must(t, err)
			_, err = f.WriteAt(content, 0)
			must(t, err)
		}
		write(away, "draft")
		s.cutOff(away.ip)
		_, err := other.Look(".") // ends the session
		must(t, err)
		write(other, "filler")
		s.endFaults(false)
		must(t, other.Remove("filler"))
		must(t, other.mount.volume.Close(bg))
		s.eventually("saved", func() error {
			found, err := away.Look(lostFound)
			for name, got := range found {
				if path.Base(name) == "draft" && bytes.Equal(got, content) {
					return nil
				}
			}
			return errors.Join(err, errors.New("lost+found lacks the file"))
		})
		away.mount.kill(false)
		c.stop()
	})
}
