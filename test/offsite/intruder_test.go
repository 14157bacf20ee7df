package offsite

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"lcfs/test/harness"
	"lcfs/test/harness/s3"
)

// TestIntruder deletes and overwrites all files of a bucket, and then restores. With versions
// alone, the intruder has the cluster's credentials. With object lock, it has those of the owner.
func TestIntruder(t *testing.T) {
	for name, locked := range map[string]bool{"versioned": false, "locked": true} {
		t.Run(name, func(t *testing.T) {
			o, owner := newOperator(t, 1), s3.Start(t)
			dest, user := owner.MakeBucket(t, "team", locked)+"/copies", owner.AddUser(t)
			o.Must(owner.Client().SetBucketPolicy(t.Context(), "team", o.readPolicy(user.AccessKey)))
			intruder, flags := owner, " --lock 30d"
			if !locked {
				intruder, flags = user, ""
				o.Must(owner.Client().EnableVersioning(t.Context(), "team"))
			}
			o = o.with(user.Env()...)
			o.expect(0, "offsite add --keep last=1 "+dest+flags, "The bucket keeps versions")
			o.expect(0, "offsite run")
			if locked { // another machine lacks the setting
				other := o.with("LCFS_CONFIG=" + o.writeEmptyConfig())
				other.expect(0, "offsite add --take-over "+dest, "new copies get none", "--lock 30d")
				o.expect(0, "offsite run "+dest+"-2 --lock 30d")
				o.expect(0, "offsite run --take-over "+dest+"-2", "new copies get none")
			}
			o.expect(0, "offsite run", "expiry of 1 copy")
			o.expect(0, "offsite list --deleted", "complete, deleted")
			if strings.Contains(o.expect(0, "offsite list"), "deleted") {
				t.Error("the list has an expired copy")
			}

			o.wreckBucket(intruder.Client())
			o.expect(0, "offsite list", "the newest copy is deleted")
			o.expect(4, "offsite check --all", "replace the credentials")
			o.restoreAndCompare(dest)
			o.expect(1, "offsite run", "lcfs-offsite") // and so the status reports it

			// The owner replaces the user, whose credentials stay saved.
			next := owner.AddUser(t)
			policy := o.readPolicy(next.AccessKey)
			o.Must(owner.Client().SetBucketPolicy(t.Context(), "team", policy))
			o.with(next.Env()...).expect(0, "offsite list", "uses those of the environment")
		})
	}
}

func (o operator) writeEmptyConfig() string {
	path := o.TempDir() + "/lcfs.toml"
	o.Must(os.WriteFile(path, nil, 0o600))
	return path
}

// readPolicy returns the reference's policy for the bucket "team".
func (o operator) readPolicy(user string) string {
	page, err := os.ReadFile("../../docs/reference/offsite.md")
	o.Must(err)
	policy := regexp.MustCompile("(?s)## Bucket policy.*?```json(.*?)```").FindSubmatch(page)[1]
	return strings.NewReplacer("BUCKET", "team", "USER", user).Replace(strings.TrimSpace(string(policy)))
}

// wreckBucket overwrites all files, and deletes all but half of the objects. Before that it tries
// to destroy their versions.
func (o operator) wreckBucket(c *minio.Client) {
	ctx := o.Context()
	if c.SuspendVersioning(ctx, "team") == nil {
		o.Error("the intruder can turn versioning off")
	}
	all := slices.Collect(c.ListObjectsIter(ctx, "team", minio.ListObjectsOptions{Recursive: true, WithVersions: true}))
	for _, f := range all {
		o.Must(f.Err)
		_ = c.RemoveObject(ctx, "team", f.Key, minio.RemoveObjectOptions{VersionID: f.VersionID, GovernanceBypass: true})
	}
	// With a signed body, an empty file has chunks, and the server hangs up before the last one.
	unsigned := minio.PutObjectOptions{DisableContentSha256: true}
	for i, f := range all {
		_, err := c.PutObject(ctx, "team", f.Key, bytes.NewReader(make([]byte, f.Size)), f.Size, unsigned)
		if o.Must(err); i%2 == 0 || !strings.Contains(f.Key, "/objects/") {
			o.Must(c.RemoveObject(ctx, "team", f.Key, minio.RemoveObjectOptions{}))
		}
	}
}

// restoreAndCompare makes a local volume from the newest copy.
func (o operator) restoreAndCompare(dest string) {
	dir := o.Dir + "/new"
	o.Must(os.MkdirAll(dir+"/mnt", 0o700))
	recovery := o.Command("key", "recovery")
	recovery.Stdin = strings.NewReader("passphrase\n")
	o.Must(os.WriteFile(dir+"/copy.txt", harness.Output(o, recovery), 0o600))
	laptop := o.with("LCFS_CONFIG=/dev/null", "LCFS_MASTER=", "LCFS_DATA_DIR="+dir+"/data", "LCFS_STATE_DIR="+dir+"/keys")
	laptop.expect(0, "restore "+dest+" --key "+dir+"/copy.txt", "copy 2")
	harness.RunAtEnd(o, `! mountpoint -q "$1" || "$0" umount "$1"`, recovery.Path, dir+"/mnt")
	laptop.expect(0, "mount "+dir+"/mnt")
	laptop.expect(0, "offsite fetch "+dest)
	harness.Output(o, exec.Command("cmp", o.Mounts[0]+"/file", dir+"/mnt/file"))
}
