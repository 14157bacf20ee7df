package csi

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"lcfs/test/cluster"
)

// sample fills a directory with files of all kinds, and gives the directory itself attributes.
const sample = `mkdir -p deep/er/still empty closed
	echo text >deep/er/still/file; ln deep/er/still/file link; ln link deep/link; : >nothing
	ln -s /etc absolute; ln -s missing dangling; mkfifo fifo; mknod device c 1 3
	echo x >$'odd\n\xff name'
	truncate -s 1M sparse; echo end >>sparse; echo secret >closed/f; echo x >setuid
	chown -h 1000:2000 link dangling closed setuid .
	chmod 0 closed; chmod 4755 setuid; chmod 2770 .; chmod 1777 empty
	setfattr -n user.colour -v blue link deep .; setfattr -n trusted.mark -v 1 nothing
	setfacl -m u:7:r link; setfacl -d -m g:8:rwx deep .
	touch -h -d @1000000000.5 link dangling deep .`

// createSample creates a volume with the sample, and returns the description of its files.
func (d *driver) createSample(id string) string {
	d.Helper()
	d.create(id, 16*mib, nil)
	target := d.publish(id)
	defer d.unpublish(id, target)
	d.must(unix.Mknod(target+"/socket", unix.S_IFSOCK|0o755, 0))
	d.shell(target, sample)
	return d.describe(target)
}

func (d *driver) wantVolume(id, tree string) {
	d.Helper()
	target := d.publish(id)
	d.wantTree(target, tree)
	d.unpublish(id, target)
}

// TestHugeSparseFile: one command in a pod makes such a file. A copy that went through its holes
// would keep the controller busy for hours.
func TestHugeSparseFile(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	d.create("a", mib, nil)
	r.shell(d.publish("a"), `echo first >f; truncate -s 500T f; echo middle >>f; truncate -s 1000T f
		truncate -s 1000T hole; truncate -s 2G end; echo last >>end`)
	d.create("clone", mib, ofVolume("a"))
	got := r.shell(d.publish("clone"), `stat -c %s f hole end; head -c 6 f
		dd if=f bs=7 count=1 skip=500T iflag=skip_bytes status=none; tail -c 5 end`)
	if want := fmt.Sprintf("%d %[1]d %d first middle last", int64(1000<<40), int64(2<<30+5)); strings.Join(
		strings.Fields(got), " ") != want {
		t.Errorf("the clone shows %q, want %q", got, want)
	}
}

// TestLostRuleInLog clones a volume that an operator has given the rule "off".
func TestLostRuleInLog(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	d.create("a", mib, nil)
	r.lcfs("project", "set", r.path(0, "volumes", "a", "data"), "--compress", "off")
	d.create("clone", mib, ofVolume("a"))
	said, err := os.ReadFile(d.log.Name())
	r.must(err)
	if strings.Count(string(said), "--compress off") != 1 {
		t.Errorf("the driver does not warn once:\n%s", said)
	}
}

// TestCopies checks that clones and restored snapshots equal their source, and do not depend on it.
func TestCopies(t *testing.T) {
	r := newRig(t)
	controller, node := r.startDriver(0, "--only", "controller"), r.startDriver(1)
	tree := node.createSample("a")
	first := controller.snapshot("s", "a")
	controller.create("clone", 32*mib, ofVolume("a"))
	node.wantVolume("clone", tree)
	r.wantCode("a clone below its content", controller.tryCreate("small", 1, ofVolume("a")), codes.OutOfRange)
	r.wantCode("a restore below its content", controller.tryCreate("small", 1, ofSnapshot("s")), codes.OutOfRange)
	r.wantCode("the clone's name, without a source", controller.tryCreate("clone", 32*mib, nil), codes.AlreadyExists)
	r.wantCode("a snapshot as a volume", controller.tryCreate("b", 0, ofVolume("s")), codes.NotFound)
	r.wantCode("publish a snapshot", node.publishAt("s", r.newTarget()), codes.NotFound)

	r.shell(node.publish("a"), "echo other >link; rm sparse")
	r.must(errors.Join(controller.deleteVolume("a"), controller.deleteVolume("s"), controller.deleteSnapshot("clone")))
	if again := controller.snapshot("s", "a"); !again.CreationTime.AsTime().Equal(first.CreationTime.AsTime()) {
		t.Errorf("the repeated call gives %v, the first gave %v", again, first)
	}
	controller.create("clone", 32*mib, ofVolume("a"))
	controller.create("restored", first.SizeBytes, ofSnapshot("s"))
	r.must(controller.deleteSnapshot("s"))
	r.awaitOnly("volumes/clone", "volumes/restored")
	node.wantVolume("clone", tree)
	node.wantVolume("restored", tree)
	if p := r.projects()["volumes/clone/data"]; p.Bytes.Limit != 32*mib {
		t.Errorf("the clone's project is %+v", p)
	}
}

// TestSharedBytes copies a full volume three times. The chunkserver must not grow by one copy.
func TestSharedBytes(t *testing.T) {
	const size = 16 * mib
	r := newRig(t)
	d := r.startDriver(0)
	d.create("a", size, nil)
	sum := r.shell(d.publish("a"), fmt.Sprintf("head -c %d /dev/urandom >f; sync f; cksum f", size))
	stored := func() int {
		r.lcfs("sync", r.path(0))
		n, err := strconv.Atoi(r.shell(shared.Dir, "(du -sB1 data/chunkserver-1 || true) | cut -f1"))
		r.must(err)
		return n
	}
	before := stored()
	d.snapshot("s", "a")
	d.create("clone", size, ofVolume("a"))
	d.create("restored", size, ofSnapshot("s"))
	if after := stored(); before < size || after-before > size/2 {
		t.Errorf("the chunkserver had %d bytes, and has %d", before, after)
	}
	for _, id := range []string{"clone", "restored"} {
		if got := r.shell(d.publish(id), "cksum f"); got != sum {
			t.Errorf("%s has %s, want %s", id, got, sum)
		}
	}
}

// TestWithoutSnapshots checks that a volume which snapshots lack never gives an empty copy.
func TestWithoutSnapshots(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	q := volumeRequest("scratch", 0, nil)
	q.Parameters = map[string]string{"snapshots": "off"}
	_, err := d.CreateVolume(t.Context(), q)
	r.must(err)
	d.create("outer", 0, nil)
	r.lcfs("project", "create", r.path(0, "volumes/outer/data/inner"), "--snapshots", "off")
	for _, id := range []string{"scratch", "outer"} {
		r.wantCode("snapshot "+id, d.trySnapshot("s", id), codes.FailedPrecondition)
		r.wantCode("clone "+id, d.tryCreate("b", 0, ofVolume(id)), codes.InvalidArgument)
	}
	r.must(d.deleteVolume("outer"))
	r.awaitOnly("volumes/scratch")
}

// background runs a script until the test ends. The script must not end by itself.
func (r *rig) background(dir, text string) {
	r.Helper()
	cmd := scriptCommand(dir, text)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	r.must(cmd.Start())
	r.Cleanup(func() {
		r.must(unix.Kill(-cmd.Process.Pid, unix.SIGKILL))
		if err := cmd.Wait(); cmd.ProcessState.Exited() {
			r.Errorf("%s: %v", text, err)
		}
	})
}

// Each transaction of the bank moves money between two accounts, which lie in different pages.
const (
	bank = `sqlite3 bank "pragma journal_mode=wal; create table moves(n); insert into moves values(0);
		create table accounts(id integer primary key, money, filler);
		insert into accounts select value, 100, randomblob(2000) from generate_series(0, 199)"`
	transfers = `(echo 'pragma wal_autocheckpoint=20;'; yes "begin; update moves set n=n+1;
		update accounts set money=money-1 where id=(select n*7%200 from moves);
		update accounts set money=money+1 where id=(select n*31%199 from moves); commit;") | sqlite3 -bail bank`
	audit = `sqlite3 bank "pragma integrity_check; select sum(money) from accounts"`
	// rounds writes the number of the round into the files 10 to 29 in order, and syncs each.
	rounds = `for ((n = 1; ; n++)); do for f in {10..29}; do printf %09d $n 1<>$f; sync $f; done; done`
)

// readRounds returns the numbers in the files that rounds writes.
func readRounds(dir string) (numbers []int) {
	for f := 10; f < 30; f++ {
		b, _ := os.ReadFile(fmt.Sprint(dir, "/", f)) // a missing file counts as 0
		n, _ := strconv.Atoi(string(b))
		numbers = append(numbers, n)
	}
	return numbers
}

// TestOneMoment copies a volume while programs on another mount write to it.
func TestOneMoment(t *testing.T) {
	r := newRig(t)
	controller, node := r.startPair()
	controller.create("a", 0, nil)
	live := node.publish("a")
	r.shell(live, bank+"; for f in {10..29}; do mkdir $f.between; touch $f.between/{1..10}; done")
	r.background(live, transfers)
	r.background(live, rounds)
	unsynced, err := os.Create(live + "/unsynced")
	r.must(err)
	defer unsynced.Close()

	reached, written := 0, ""
	for i := range 4 {
		cluster.Wait(t, "another round", func() error {
			if n := readRounds(live)[19]; n > reached {
				reached = n
				return nil
			}
			return errors.New("the writer stands still")
		})
		id := fmt.Sprint("copy-", i)
		_, err := unsynced.WriteString(id)
		r.must(err)
		written += id
		source := ofVolume("a")
		if i%2 == 0 {
			source = ofSnapshot(controller.snapshot(id, "a").SnapshotId)
		}
		controller.create(id, 0, source)
		copied := node.publish(id)
		r.wantFile(copied+"/unsynced", written)
		n := readRounds(copied)
		if slices.Reverse(n); !slices.IsSorted(n) || n[19]-n[0] > 1 || n[0] < reached {
			t.Errorf("%s has the rounds %v, last file first; round %d was complete before", id, n, reached)
		}
		if got := strings.Fields(r.shell(copied, audit)); !slices.Equal(got, []string{"ok", "20000"}) {
			t.Errorf("the database in %s: %q", id, got)
		}
		if i == 3 && r.shell(copied, `sqlite3 bank "select n from moves"`) == "0" {
			t.Error("the database has seen no transaction")
		}
	}
}
