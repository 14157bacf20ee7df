package cluster

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// perlLoop runs each line as Perl, which repeats no call after EINTR. The answer is empty if the
// line's value is true, and otherwise the error. The program has handlers for the signals in its
// arguments, without SA_RESTART.
const perlLoop = `use Fcntl qw(:DEFAULT :flock); use IO::Handle; use POSIX ();
$| = 1; chdir shift or die; $SIG{$_} = sub {} for @ARGV;
while (<STDIN>) { eval or print $@ || $!; print '@' }`

const interruptedCall = "Interrupted system call"

// startPerl starts perlLoop in a directory.
func startPerl(t *testing.T, dir string, handled ...string) *Program {
	t.Helper()
	args := slices.Concat([]string{"-e", perlLoop, dir}, handled)
	p := StartProgram(t, fmt.Sprint("perl with handlers for ", handled), exec.Command("perl", args...), "")
	p.Expect("1", "")
	return p
}

// keepSignalling sends programs a signal every 100 ms, until stop is called or the test ends.
func keepSignalling(t *testing.T, signal syscall.Signal, programs ...*Program) (stop func()) {
	stopped, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			for _, p := range programs {
				_ = p.cmd.Process.Signal(signal) // the program may have ended
			}
			select {
			case <-stopped:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
	stop = func() {
		select {
		case <-ended:
		case stopped <- struct{}{}:
			<-ended
		}
	}
	t.Cleanup(stop)
	return stop
}

// outlastPatience sleeps for longer than a mount takes to end a wait after a signal.
func outlastPatience() { time.Sleep(6 * time.Second) }

// awaitCall waits until a program waits for a mount.
func awaitCall(t *testing.T, p *Program) {
	t.Helper()
	Wait(t, p.name+" to wait in "+p.last, func() error {
		place, err := os.ReadFile(fmt.Sprintf("/proc/%d/wchan", p.PID()))
		if err == nil && !strings.Contains(string(place), "request_wait") && !strings.Contains(string(place), "fuse") {
			return fmt.Errorf("it is in %s", place)
		}
		return err
	})
}

func wantAnswer(t *testing.T, p *Program, want string) {
	t.Helper()
	if got := p.Answer(); got != want && (want == "" || !strings.HasPrefix(got, want)) {
		t.Errorf("%s: %s: %q, want %q", p.name, p.last, got, want)
	}
}

// makeUnleasedDir creates a directory in which the first mount gets no write lease, as the second
// one has a file open there. A series of changes would get the lease all the same, so the second
// mount also creates the files that the first one needs.
func makeUnleasedDir(t *testing.T, c *Cluster, dir string, files ...string) {
	t.Helper()
	script := fmt.Sprintf("mkdir %s; cd %[1]s; touch open %s; exec 7>open", dir, strings.Join(files, " "))
	StartShell(t, c.Mounts[1]).Expect(script, "")
	runScript(t, c.Mounts[0], ": >"+dir+"/recalls-the-lease")
}

// stopMaster makes the only master silent. After a failure, the programs may need it to end.
func stopMaster(t *testing.T, c *Cluster) {
	t.Helper()
	c.Signal(t, "master-1", syscall.SIGSTOP)
	t.Cleanup(func() { c.Signal(t, "master-1", syscall.SIGCONT) })
}

// killChunkserver returns when the master knows that its only chunkserver is dead. Until then, a
// commit may still carry a few bytes itself.
func killChunkserver(t *testing.T, c *Cluster) {
	t.Helper()
	c.Kill(t, "chunkserver-1")
	t.Cleanup(func() { c.Up(t) }) // as in stopMaster
	Wait(t, "the chunkserver to count as dead", func() error {
		s, err := c.Status()
		if err == nil && s.Chunkservers[0].State != "dead" {
			return errors.New("it is " + s.Chunkservers[0].State)
		}
		return err
	})
}

// TestSignalsInWait has programs ask for a file while the master is silent. Each gets SIGALRM
// first, so the kernel does not report the signal that counts.
func TestSignalsInWait(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 1})
	cases := []struct {
		signal    syscall.Signal
		isHandled bool
		answer    string // "": the program waits, and finds its file
	}{
		{unix.SIGHUP, true, ""}, {unix.SIGCHLD, true, ""}, {unix.SIGUSR1, true, ""}, {unix.SIGURG, true, ""},
		{unix.SIGWINCH, false, ""}, {unix.SIGSTOP, false, ""},
		{unix.SIGINT, true, interruptedCall}, {unix.SIGTERM, true, interruptedCall},
		{unix.SIGQUIT, true, interruptedCall},
		{unix.SIGKILL, false, "signal: killed"}, {unix.SIGTERM, false, "signal: terminated"},
		{unix.SIGUSR1, false, "signal: user defined signal 1"},
	}
	var programs []*Program
	for i, row := range cases {
		runScript(t, c.Mounts[0], fmt.Sprintf("mkdir %d; : >%[1]d/settings", i))
		handled := []string{"ALRM"}
		if row.isHandled {
			handled = append(handled, strings.TrimPrefix(unix.SignalName(row.signal), "SIG"))
		}
		programs = append(programs, startPerl(t, fmt.Sprint(c.Mounts[0], "/", i), handled...))
	}
	c.MustRun(t, "sync", c.Mounts[0])
	stopMaster(t, c)
	awaitCutOff(t, c.Mounts[0])
	for _, p := range programs {
		p.Send(`-e "settings"`)
		awaitCall(t, p)
		must(t, p.cmd.Process.Signal(syscall.SIGALRM))
	}
	outlastPatience()
	for i, row := range cases {
		must(t, programs[i].cmd.Process.Signal(row.signal))
	}
	for i, row := range cases {
		if row.answer != "" {
			wantAnswer(t, programs[i], row.answer)
		}
	}
	outlastPatience()
	c.Signal(t, "master-1", syscall.SIGCONT)
	for i, row := range cases {
		if row.answer == "" {
			must(t, programs[i].cmd.Process.Signal(syscall.SIGCONT))
			wantAnswer(t, programs[i], "")
		}
	}
}

// TestSentBytesOutlastHandlers has calls wait for the only chunkserver. A handled SIGINT ends none
// of them, so the appended line is there once.
func TestSentBytesOutlastHandlers(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 2})
	calls := map[string][2]string{
		"append": {"O_APPEND", `syswrite F, "line\n"`},
		"fsync":  {"0", `syswrite F, "line\n" and F->sync`},
		"close":  {"0", `syswrite F, "line\n" and close F`},
		"unlock": {"0", `flock F, LOCK_EX and syswrite F, "line\n" and flock F, LOCK_UN`},
		"dsync":  {"O_APPEND | O_SYNC", `syswrite F, "line\n"`},
	}
	makeUnleasedDir(t, c, "d", slices.Collect(maps.Keys(calls))...)
	programs := map[string]*Program{}
	for name, call := range calls {
		programs[name] = startPerl(t, c.Mounts[0]+"/d", "INT")
		programs[name].Expect(fmt.Sprintf(`sysopen F, "%s", O_CREAT | O_WRONLY | %s`, name, call[0]), "")
	}
	killChunkserver(t, c)
	for name, p := range programs {
		p.Send(calls[name][1])
		keepSignalling(t, syscall.SIGINT, p)
	}
	outlastPatience()
	c.Up(t)
	for name, p := range programs {
		wantAnswer(t, p, "")
		if got, err := os.ReadFile(c.Mounts[1] + "/d/" + name); string(got) != "line\n" {
			t.Errorf("after %s, the file has %q, %v", name, got, err)
		}
	}
}

// startMakers starts programs in both mounts that create names until the file "enough" exists, and
// repeat a call after EINTR. The master falls silent amid their calls.
func startMakers(t *testing.T, c *Cluster) (programs []*Program) {
	// Perl's own open also calls fstat, and fails with that call.
	const create = `$fd = POSIX::open($name, O_CREAT | O_EXCL | O_WRONLY) and POSIX::close($fd)`
	for i := range 12 {
		dir := fmt.Sprint("d", i)
		runScript(t, c.Mounts[0], "mkdir "+dir)
		for _, point := range c.Mounts {
			programs = append(programs, startPerl(t, point+"/"+dir, "INT"))
		}
	}
	for i, p := range programs {
		call := create
		if i < len(programs)/3 {
			call = "mkdir $name"
		}
		p.Send(fmt.Sprintf(`until (-e "%s/enough") { $name = "$$-" . ++$n; until (%s) { $! == %d or die "$!\n" } } 1`,
			c.Dir, call, unix.EINTR))
	}
	for _, p := range programs {
		Wait(t, "the first names", func() error {
			_, err := os.Stat(fmt.Sprintf("/proc/%d/cwd/%[1]d-20", p.PID()))
			return err
		})
	}
	stopMaster(t, c)
	return programs
}

// TestInterruptedCallHasNoEffect wants no EEXIST for a call that is repeated after EINTR.
func TestInterruptedCallHasNoEffect(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 2})
	programs := startMakers(t, c)
	keepSignalling(t, syscall.SIGINT, programs...)
	outlastPatience()
	must(t, os.WriteFile(c.Dir+"/enough", nil, 0o600))
	c.Signal(t, "master-1", syscall.SIGCONT)
	for _, p := range programs {
		wantAnswer(t, p, "")
	}
}

// TestKillEndsSentChange kills programs whose changes the silent master has not answered. One mount
// then ends without the master, and the other one works on with it.
func TestKillEndsSentChange(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 2})
	c.ExpectLoss(t, "mount-2")
	programs := startMakers(t, c)
	for _, p := range programs {
		awaitCall(t, p)
		must(t, p.cmd.Process.Kill())
	}
	for _, p := range programs {
		wantAnswer(t, p, "signal: killed")
	}
	c.Signal(t, "mount-2", syscall.SIGTERM)
	Wait(t, "the end of the second mount", func() error {
		if c.Running("mount-2") {
			return errors.New("it runs")
		}
		return nil
	})
	c.Signal(t, "master-1", syscall.SIGCONT)
	runScript(t, c.Mounts[0], "ls -lR >/dev/null; rm -r d*")
	c.MustRun(t, "umount", c.Mounts[0])
}

// TestKilledProgramKeepsLocks kills programs whose bytes wait for the only chunkserver. They end at
// once, but the next holder of each lock sees their bytes.
func TestKilledProgramKeepsLocks(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 2})
	const manyFiles = `(map { sysopen $f[$_], "file$_", O_CREAT | O_WRONLY and syswrite $f[$_], "x" } 1..100)[-1]`
	cases := []struct {
		name, lock, flags, call string
		signal                  syscall.Signal
	}{
		{"append", "append-lock", "O_APPEND", `syswrite F, "line\n"`, unix.SIGKILL},
		{"fsync", "fsync-lock", "0", `syswrite F, "line\n" and F->sync`, unix.SIGTERM},
		{"close", "close-lock", "0", `syswrite F, "line\n" and close F`, unix.SIGKILL},
		{"unlock", "unlock", "0", `syswrite F, "line\n" and flock L, LOCK_UN`, unix.SIGKILL},
		// the kernel reports no signal while this program closes its files
		{"abort", "abort-lock", "0", `syswrite F, "line\n" and ` + manyFiles + ` and kill "ABRT", $$`, 0},
	}
	files := []string{"$(seq -f file%g 100)"}
	for _, row := range cases {
		files = append(files, row.name, row.lock)
	}
	makeUnleasedDir(t, c, "d", files...)
	var programs []*Program
	for _, row := range cases {
		p := startPerl(t, c.Mounts[0]+"/d")
		must(t, unix.Prlimit(p.PID(), unix.RLIMIT_CORE, &unix.Rlimit{}, nil))
		p.Expect(fmt.Sprintf(`sysopen L, "%s", O_CREAT | O_RDWR and flock L, LOCK_EX`, row.lock), "")
		p.Expect(fmt.Sprintf(`sysopen F, "%s", O_CREAT | O_RDWR | %s`, row.name, row.flags), "")
		programs = append(programs, p)
	}
	killChunkserver(t, c)
	for i, row := range cases {
		programs[i].Send(row.call)
	}
	outlastPatience()
	var successors []job
	for i, row := range cases {
		_ = programs[i].cmd.Process.Signal(row.signal) // the last one may have ended
		wantAnswer(t, programs[i], "signal: ")
		dir := c.Mounts[1] + "/d/"
		successors = append(successors, startJob(0, "flock", dir+row.lock, "stat", "-c", "%s bytes", dir+row.name))
	}
	wantWaiting(t, successors)
	c.Up(t)
	for _, j := range successors {
		j.wantSuccess(t, "5 bytes")
	}
	runScript(t, c.Mounts[0]+"/d", `test "$(cat append fsync close unlock abort | uniq)" = line`)
}

// TestFatalSignalEndsRead has a program wait for a page of a dead chunkserver. After a first signal
// with a handler, the kernel does not end that wait for SIGTERM. A bystander waits for another page
// of the same READ. With the same page, it might repeat the READ first, and the mount would then
// see no request of the killed program.
func TestFatalSignalEndsRead(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 2})
	runScript(t, c.Mounts[0], "head -c 1000000 /dev/urandom >large; sync large")
	killed, bystander := startPerl(t, c.Mounts[1], "ALRM"), startPerl(t, c.Mounts[1])
	killChunkserver(t, c)
	for i, p := range []*Program{killed, bystander} {
		p.Send(fmt.Sprintf(`open F, "large" and sysseek F, %d, 0 and 4096 == sysread F, $_, 4096`, i*8192))
		outlastPatience()
	}
	must(t, errors.Join(killed.cmd.Process.Signal(unix.SIGALRM), killed.cmd.Process.Signal(unix.SIGTERM)))
	wantAnswer(t, killed, "signal: terminated")
	c.Up(t)
	wantAnswer(t, bystander, "")
}

// TestAlarmEndsWaitForLock has the master grant a lock after the program has given up. The program
// keeps the file open, and must not have the lock.
func TestAlarmEndsWaitForLock(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 2})
	p := startPerl(t, c.Mounts[0], "ALRM")
	p.Expect(`open F, "file"`, "")
	stopMaster(t, c)
	stop := keepSignalling(t, syscall.SIGALRM, p)
	p.Send("flock F, LOCK_EX")
	wantAnswer(t, p, interruptedCall)
	stop()
	c.Signal(t, "master-1", syscall.SIGCONT)
	p.Expect(`mkdir "later" and open D, "." and D->sync`, "") // the master has seen the earlier request
	startJob(0, "flock", c.Mounts[1]+"/file", "echo", "locked").wantSuccess(t, "locked")
}
