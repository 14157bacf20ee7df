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

func TestOldBucketHasNoReadBack(t *testing.T) {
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
}
