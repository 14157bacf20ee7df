package offsite

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/s3"
)

func TestLossesShow(t *testing.T) {
	t.Parallel()
	o, usb := newOperator(t, 1), t.TempDir()+"/lcfs"
	o.expect(0, "offsite run "+usb, "Copy 1")
	o.expect(0, "offsite run "+usb, "Copy 2")

	o.Must(os.Rename(usb, usb+"-away")) // the bare mount point
	o.expect(1, "offsite run --json "+usb, "mount")
	o.Must(os.Mkdir(usb, 0o700))
	o.expect(1, "offsite run --json "+usb, "mounted")
	o.Must(os.Remove(usb)) // it is still empty
	o.Must(os.Rename(usb+"-away", usb))

	harness.Output(t, exec.Command("sh", "-c", `rm "$0"/copies/000001-* "$0"/spare/copies/000001-*`, usb))
	o.expect(4, "offsite check "+usb, "lost or damaged")
	for range 2 {
		o.expect(0, "offsite run --keep last=9 "+usb, "1 damaged or lost copy")
		o.expect(3, "status", "DEGRADED: "+usb+" has 1 damaged or lost offsite copy", "--accept-losses")
	}
	o.awaitMetric("losses", usb, 1)
	cluster.Wait(t, "the event", func() error {
		if !strings.Contains(o.expect(0, "events --json"), "offsite-damaged") {
			return os.ErrNotExist
		}
		return nil
	})
	o.expect(0, "offsite list "+usb, "is missing")
	o.expect(0, "offsite run --accept-losses "+usb)
	o.expect(0, "offsite check "+usb)
	o.expect(0, "status")
}

// TestOldBucket lacks the setting for the read-back, and in the end loses all its files.
func TestOldBucket(t *testing.T) {
	t.Parallel()
	server := s3.Start(t)
	o := newOperator(t, 1).with(server.Env()...)
	config := filepath.Join(t.TempDir(), "lcfs.toml")
	o.Must(os.WriteFile(config, nil, 0o600))
	o = o.with("LCFS_CONFIG="+config, "LCFS_DATA_DIR="+o.Dir+"/data/master-1")
	o.expect(0, "offsite add "+server.MakeBucket(t, "team", false))
	saved := filepath.Dir(config) + "/offsite/team.toml"
	harness.Output(t, exec.Command("sh", "-c", `grep -q '^read-back = "30d"' "$0" && sed -i /^read-back/d "$0"`, saved))
	o.expect(0, "offsite run --due", "Copy 1")
	o.expect(0, "status", "--read-back 30d")
	o.expect(0, "offsite add team --read-back off")
	o.expect(0, "offsite run")
	if strings.Contains(o.expect(0, "status"), "read-back") {
		t.Error("the status still asks")
	}

	harness.Output(t, exec.Command("sh", "-c", `rm -r "$0"/team/*`, server.Dir))
	o.expect(1, "offsite run")
	o.expect(3, "status", "2 damaged or lost offsite copies")
}

// TestDisksTakeTurns has two disks at one path. One rots, and then goes back to an earlier state.
func TestDisksTakeTurns(t *testing.T) {
	t.Parallel()
	o, dir := newOperator(t, 1), t.TempDir()
	shell := func(script string) { harness.Output(t, exec.Command("sh", "-ec", `cd "$0"; `+script, dir)) }
	const swap = "mv usb next; mv away usb; mv next away"
	o.expect(0, "offsite add --keep last=30 "+dir+"/usb")
	o.expect(0, "offsite run")
	shell("mv usb away")
	o.expect(0, "offsite add "+dir+"/usb", "is empty, but it had 1 copy", "last=30")
	o.expect(0, "status", "no complete copy yet")
	o.expect(0, "offsite run --due", "Copy 1")

	shell(`f=$(find usb/objects -size +500k); cp -p $f good; printf rot | dd of=$f seek=999 bs=1 conv=notrunc; touch -r good $f`)
	o.expect(4, "offsite check --all")
	shell(swap)
	o.expect(0, "offsite run", "Copy 2")
	o.expect(3, "status", "lost or changed 1 file")
	o.expect(0, "offsite run --accept-losses") // that mends no rot on the other disk
	shell(swap)
	o.expect(0, "offsite remove usb") // nor does that
	o.expect(0, "offsite add "+dir+"/usb")
	o.expect(0, "offsite run", "lost or changed 1 object")
	shell("cp -a usb earlier")
	o.expect(0, "offsite run")
	o.expect(0, "status")

	shell(swap)
	o.expect(0, "offsite run")
	shell("mv usb other; mv earlier usb")
	o.expect(4, "offsite check", "gone back")
	o.expect(3, "status")
	o.expect(0, "offsite run", "gone back")
	o.expect(3, "status")
	o.expect(0, "offsite run")
	o.expect(0, "status")
}
