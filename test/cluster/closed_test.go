package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

const (
	fileOwner = 1001
	colleague = 1002
	newOwner  = 1003
)

// closedFiles is a tree of fileOwner. The file in "dir" was created elsewhere.
const closedFiles = `mkdir dir dir/sub other gained team
for f in file acl group given kept wider gone removed moved other/stray other/linked dir/sub/secret gained/f \
	edited edited-first edited-last edited-gone renewed team/f; do
	echo secret >$f
done
mv other/stray dir; ln other/linked dir/linked; ln -s secret dir/link; setfattr -n user.note -v secret file
setfacl -m u:7:r acl wider; chown -hR 1001:1001 .; chmod 755 .; chgrp 500 team`

// TestClosedFilesInSnapshots has a colleague read old versions while their owner closes files.
func TestClosedFilesInSnapshots(t *testing.T) {
	if _, err := exec.LookPath("setfacl"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and setfacl")
	}
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	root := StartShell(t, c.Mounts[0])
	root.Expect("umask 022; mkdir top; cd top; "+closedFiles, "")
	c.MustRun(t, "snapshot", "create", "open")
	shellOf := func(uid int, mount string) *Program {
		return StartShell(t, mount+"/top", "setpriv", fmt.Sprint("--reuid=", uid), fmt.Sprint("--regid=", uid),
			"--groups=500")
	}
	near, far := shellOf(colleague, c.Mounts[0]), shellOf(colleague, c.Mounts[1])
	owner := shellOf(fileOwner, c.Mounts[0])
	reads := []string{"cat $s/file", "cat $s/acl", "cat $s/group", "cat $s/given", "cat $s/gone", "cat $s/dir/stray",
		"cat $s/dir/linked", "cat $s/dir/sub/secret", "ls -l $s/dir", "ls $s/dir/sub", "readlink -v $s/dir/link",
		"getfattr --absolute-names -n user.note $s/file"}
	const stillOpen = "cat $s/kept $s/wider $s/removed $s/moved $s/gained/f $s/edited $s/team/f | uniq"
	check := func(p *Program, snapshot string, isClosed bool) {
		t.Helper()
		want := map[bool]string{false: "secret", true: "denied"}[isClosed]
		for _, read := range reads { // the names in .utc have the sign that ends an answer
			if got := p.Ask("s=" + snapshot + "; " + read + " 2>&1 | tr @ _"); !strings.Contains(got, want) {
				t.Errorf("%s in %s prints %q, want %q", read, snapshot, got, want)
			}
		}
		p.Expect(stillOpen, "secret")
	}
	check(near, ".snapshots/open", false)
	check(far, ".snapshots/open", false)

	root.Expect(`chmod 600 file gone; chmod 700 dir; setfacl -m u:1002:- acl; chgrp 7 group; chown 1003 given
		chmod 640 group given; sed -i 1ax edited; chmod 770 team; setfacl -m u:1003:rwx team
		echo more >>wider; chmod +x kept; chmod 777 gained; rm removed; mv moved other`, "")
	check(owner, ".snapshots/open", false) // the kernel caches all of it again
	check(near, ".snapshots/open", true)
	for _, alias := range []string{".snapshots/latest", ".snapshots/.backup/latest", ".snapshots/.utc/@*",
		"../.snapshots/open/top"} {
		check(near, alias, true)
	}
	shellOf(newOwner, c.Mounts[0]).Expect("cat .snapshots/open/given", "secret")
	near.Expect("stat -c %a .snapshots/open/file .snapshots/open/dir", "644\n755")

	root.Expect(`sed -i 1ax edited-first edited-gone; chmod 600 edited-* renewed; sed -i 1ax edited-last`, "")
	c.MustRun(t, "snapshot", "create", "closed")
	root.Expect("rm gone edited-gone renewed; echo public >renewed", "")
	c.MustRun(t, "snapshot", "create", "without")
	near.Expect("sleep 1.1", "") // the mounts trust the records for a second
	reads = append(reads, "cat $s/edited-first", "cat $s/edited-last", "cat $s/edited-gone", "cat $s/renewed")
	check(far, ".snapshots/open", true)
	check(root, ".snapshots/open", false)

	check(near, ".snapshots/open", true)
	if err := syscall.Kill(c.Worker(t, "mount-1"), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	check(near, ".snapshots/open", true)

	root.Expect("chmod 755 dir; chmod 644 file", "")
	near.Expect("cat $s/file $s/dir/stray", "secret\nsecret")

	c.Signal(t, "master-1", syscall.SIGSTOP)
	defer c.Signal(t, "master-1", syscall.SIGCONT)
	near.Expect("sleep 1.1; (timeout -s KILL 1 cat $s/file; :) 2>/dev/null", "")
}
