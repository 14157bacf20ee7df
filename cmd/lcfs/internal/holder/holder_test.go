package holder

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/handover"
)

var _ handover.Holder = Shelf{}

// The descriptors that a test gives its holder, which all workers inherit.
const (
	ordersFD  = 3 // a worker reads an order from here when it has reported
	reportsFD = 4
	kernelFD  = 5 // a pipe that stands for the kernel connection; the first worker keeps it
)

// TestMain also runs the holders and the fake workers.
func TestMain(m *testing.M) {
	role, arg, _ := strings.Cut(os.Args[len(os.Args)-1], "=")
	fd, _ := strconv.Atoi(arg)
	switch role {
	case "holder", "adopter":
		os.Exit(fakeMain(fd))
	case "worker":
		fakeWorker(fd)
	}
	os.Exit(m.Run())
}

func commandFor(role string) func(int) []string {
	return func(fd int) []string { return []string{"fake", fmt.Sprint(role, "=", fd)} }
}

// gaveUp is the status of a holder that has given up.
const gaveUp = 99

func fakeMain(workerFD int) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	cfg := Config{Command: commandFor("worker"), Background: os.Getenv("BACKGROUND") != "", Manager: os.Stdout,
		Started: func() { unix.Close(kernelFD) }, Log: slog.New(slog.DiscardHandler)}
	cfg.startLimit, _ = time.ParseDuration(os.Getenv("START_LIMIT"))
	var status syscall.WaitStatus
	var err error
	if workerFD > 0 {
		status, err = Adopt(ctx, cfg, workerFD)
	} else {
		status, err = Run(ctx, cfg)
	}
	if err != nil {
		return gaveUp
	}
	return status.ExitStatus()
}

// report is what a fake worker says at its start, and after each order.
type report struct {
	PID, HolderPID int
	Binary         string
	Greeting       Greeting
	Notes          []string // of the mounts
}

func fakeWorker(fd int) {
	l, err := Connect(fd)
	check(err)
	// A new holder gets its socket at 3, so the test's descriptors need other numbers to reach it.
	const moved = 100
	if _, err := unix.FcntlInt(moved+ordersFD, unix.F_GETFD, 0); err != nil {
		check(errors.Join(unix.Dup3(ordersFD, moved+ordersFD, 0), unix.Dup3(reportsFD, moved+reportsFD, 0)))
	}
	if l.Greeting.Background {
		go l.KeepHeld(commandFor("adopter"), slog.New(slog.DiscardHandler))
	}
	orders, reports := json.NewDecoder(os.NewFile(moved+ordersFD, "")), json.NewEncoder(os.NewFile(moved+reportsFD, ""))
	for {
		r := report{PID: os.Getpid(), HolderPID: l.HolderPID(), Greeting: l.Greeting}
		r.Binary, _ = os.Readlink("/proc/self/exe")
		for _, shelf := range l.Mounts() {
			r.Notes = append(r.Notes, "")
			check(shelf.ReadNote("note", &r.Notes[len(r.Notes)-1]))
		}
		var order string
		if reports.Encode(r) != nil || orders.Decode(&order) != nil {
			l.End() // the test is over
			os.Exit(0)
		}
		runOrder(l, order)
	}
}

func runOrder(l *Link, order string) {
	verb, arg, _ := strings.Cut(order, " ")
	switch verb {
	case "mount":
		shelf := l.NewMount()
		check(shelf.KeepNote("note", arg))
		if len(l.Mounts()) == 1 {
			check(errors.Join(shelf.Keep(handover.Kernel, kernelFD), unix.Close(kernelFD)))
		}
	case "unmount":
		l.Mounts()[0].Clear()
	case "notify":
		l.Mounts()[0].Notify([]byte(arg), 0)
	case "write":
		f := l.Mounts()[0].Take(handover.Kernel)
		_, err := f.WriteString(arg)
		if check(errors.Join(err, f.Close())); l.Mounts()[0].Take(handover.Kernel) != nil {
			panic("a file is taken twice")
		}
	case "serve":
		l.Serving()
	case "status":
		_, err := io.WriteString(l, arg)
		check(err)
	case "unknown":
		if l.peer.Load().call(message{Kind: "of a later release"}, noFile) == nil {
			panic("an unknown request succeeds")
		}
	case "replace":
		binary, err := os.OpenFile(arg, unix.O_PATH, 0)
		check(errors.Join(err, l.Replace(binary, []byte("wish"))))
		os.Exit(0)
	case "fail":
		l.Failed(arg)
		os.Exit(1)
	case "end":
		l.End()
		os.Exit(2)
	case "panic":
		panic("ordered")
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// rig is a holder with fake workers.
type rig struct {
	*testing.T
	holder          *exec.Cmd
	binary          string
	orders          *os.File
	reports         *json.Decoder
	kernel, manager *bufio.Reader
	last            report
}

// newRig starts a holder, from a binary of its own. It returns when the first worker has reported.
func newRig(t *testing.T, env ...string) *rig {
	t.Parallel()
	r := &rig{T: t}
	r.binary = r.newBinary()
	var reads, writes [4]*os.File
	for i := range reads {
		var err error
		reads[i], writes[i], err = os.Pipe()
		r.must(errors.Join(err, reads[i].SetReadDeadline(time.Now().Add(3*time.Minute))))
	}
	r.holder = exec.Command(r.binary, "holder=0")
	r.holder.Env, r.holder.Stdout = append(os.Environ(), env...), writes[3]
	r.holder.ExtraFiles = []*os.File{reads[0], writes[1], writes[2]}
	r.must(r.holder.Start())
	r.must(errors.Join(reads[0].Close(), writes[1].Close(), writes[2].Close(), writes[3].Close()))
	r.orders, r.reports = writes[0], json.NewDecoder(reads[1])
	r.kernel, r.manager = bufio.NewReader(reads[2]), bufio.NewReader(reads[3])
	t.Cleanup(func() {
		r.orders.Close()
		_ = r.holder.Wait()
	})
	r.readTakeover()
	return r
}

// newBinary copies the test's binary. cp does it, because a child of this process could inherit an
// open file, which then cannot run.
func (r *rig) newBinary() string {
	self, err := os.Executable()
	path := filepath.Join(r.TempDir(), "fake")
	r.must(errors.Join(err, exec.Command("cp", self, path).Run()))
	return path
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// readTakeover reads a report, and returns the takeover in it.
func (r *rig) readTakeover() *Takeover {
	r.Helper()
	r.last = report{}
	r.must(r.reports.Decode(&r.last))
	return r.last.Greeting.Takeover
}

// giveOrders gives orders. The report after an order that ends a worker is that of the next one.
func (r *rig) giveOrders(orders ...string) (last *Takeover) {
	r.Helper()
	for _, order := range orders {
		r.sendOrder(order)
		last = r.readTakeover()
	}
	return last
}

func (r *rig) sendOrder(order string) {
	r.Helper()
	_, err := fmt.Fprintf(r.orders, "%q\n", order)
	r.must(err)
}

func (r *rig) kill() *Takeover {
	r.Helper()
	r.must(syscall.Kill(r.last.PID, syscall.SIGKILL))
	return r.readTakeover()
}

func (r *rig) wantLine(from *bufio.Reader, want string) {
	r.Helper()
	if got, err := from.ReadString('\n'); got != want {
		r.Fatalf("read %q, %v, want %q", got, err, want)
	}
}

func (r *rig) wantTakeover(got *Takeover, want Takeover) {
	r.Helper()
	if got == nil || got.At.IsZero() {
		r.Fatalf("the takeover is %+v", got)
	}
	if want.At = got.At; fmt.Sprint(*got) != fmt.Sprint(want) {
		r.Fatalf("the takeover is %+v, want %+v", *got, want)
	}
}

// wantEnd waits until the holder has ended, and no process has the kernel connection any more.
func (r *rig) wantEnd(status int) {
	r.Helper()
	if rest, err := io.ReadAll(r.kernel); err != nil || len(rest) > 0 {
		r.Fatalf("the kernel reads %q, %v", rest, err)
	}
	if _ = r.holder.Wait(); r.holder.ProcessState.ExitCode() != status {
		r.Fatalf("the holder has ended with %v, want %d", r.holder.ProcessState, status)
	}
}

func TestCrashes(t *testing.T) {
	r := newRig(t)
	r.giveOrders("mount a", "mount b", "unknown", "serve", "status READY=1\n", "notify one\n")
	r.wantLine(r.manager, "READY=1\n")
	r.wantLine(r.kernel, "one\n")
	r.must(os.Remove(r.binary))

	r.wantTakeover(r.kill(), Takeover{Death: "killed by SIGKILL"})
	if fmt.Sprint(r.last.Notes) != "[a b]" {
		t.Errorf("the successor finds the notes %q", r.last.Notes)
	}
	r.giveOrders("write two\n", "serve")
	r.wantLine(r.kernel, "two\n")

	const panicked = "crashed with a panic or a fatal error"
	r.wantTakeover(r.giveOrders("panic"), Takeover{Death: panicked, Fault: true})
	r.wantTakeover(r.giveOrders("fail no key"), Takeover{Death: panicked, Fault: true, FailedStarts: 1})
	r.wantTakeover(r.kill(), Takeover{Death: panicked, FailedStarts: 2})

	r.giveOrders("serve", "unmount")
	r.wantLine(r.kernel, "") // closed, while the holder lives
	if r.kill(); fmt.Sprint(r.last.Notes) != "[b]" {
		t.Errorf("after an unmount the successor finds the notes %q", r.last.Notes)
	}
	r.giveOrders("serve")
	r.sendOrder("end") // with the status of a panic
	r.wantEnd(2)
}

func TestFirstStartFails(t *testing.T) {
	r := newRig(t)
	r.giveOrders("mount a")
	r.sendOrder("panic")
	r.wantEnd(2)
}

func TestReplace(t *testing.T) {
	r := newRig(t)
	r.giveOrders("mount a", "serve")
	wish, better := []byte("wish"), r.newBinary()
	wantBinary := func(want string) {
		t.Helper()
		if r.last.Binary != want {
			t.Fatalf("the worker runs %s, want %s", r.last.Binary, want)
		}
	}
	r.wantTakeover(r.giveOrders("replace "+better), Takeover{Request: wish})
	wantBinary(better)
	r.wantTakeover(r.giveOrders("fail too new"), Takeover{Request: wish, Rejection: "too new", FailedStarts: 1})
	wantBinary(r.binary)

	if got := r.giveOrders("serve", "replace /dev/null"); !strings.Contains(got.Rejection, "permission denied") {
		t.Errorf("after a file that cannot run, the takeover is %+v", got)
	}
	r.giveOrders("serve", "replace "+better, "serve")
	r.wantTakeover(r.kill(), Takeover{Death: "killed by SIGKILL"})
	wantBinary(better)
}

func TestReplacementHangs(t *testing.T) {
	r := newRig(t, "START_LIMIT=200ms")
	r.giveOrders("mount a", "serve")
	r.sendOrder("replace " + r.newBinary())
	for r.readTakeover().Rejection == "" { // the new binary may report before it is killed
	}
	if got := r.last.Greeting.Takeover.Rejection; r.last.Binary != r.binary || got != "it did not start within 200ms" {
		t.Errorf("the worker runs %s, after %q", r.last.Binary, got)
	}
}

// TestStop has workers that die of SIGTERM, as real ones do in their first moments. Successors get
// the chance to flush, but only a few.
func TestStop(t *testing.T) {
	r := newRig(t)
	r.giveOrders("mount a", "serve")
	r.must(r.holder.Process.Signal(syscall.SIGTERM))
	r.wantTakeover(r.readTakeover(), Takeover{Death: "killed by SIGTERM"})
	if !r.last.Greeting.Stop {
		t.Error("the successor is not told to stop")
	}
	r.giveOrders("fail once", "fail twice")
	r.sendOrder("fail again")
	r.wantEnd(gaveUp)
}

func TestForegroundHolderDies(t *testing.T) {
	r := newRig(t)
	r.giveOrders("mount a", "serve")
	r.must(r.holder.Process.Kill())
	r.wantEnd(-1)
}

func TestBackgroundHolderDies(t *testing.T) {
	r := newRig(t, "BACKGROUND=1")
	r.giveOrders("mount a", "serve")
	first := r.holder.Process.Pid
	if session, err := unix.Getsid(first); session != first {
		t.Errorf("the holder is in session %d, %v", session, err)
	}
	r.must(r.holder.Process.Kill())
	_ = r.holder.Wait()
	r.giveOrders("notify alone\n", "mount b")
	r.wantLine(r.kernel, "alone\n")
	for end := time.Now().Add(time.Minute); r.last.HolderPID == 0 || r.last.HolderPID == first; r.giveOrders("nothing") {
		if time.Sleep(20 * time.Millisecond); time.Now().After(end) {
			t.Fatal("the worker gets no new holder")
		}
	}
	r.wantTakeover(r.kill(), Takeover{Death: "died"})
	if fmt.Sprint(r.last.Notes) != "[a b]" {
		t.Errorf("the successor finds the notes %q", r.last.Notes)
	}
	r.giveOrders("serve", "notify held\n")
	r.wantLine(r.kernel, "held\n")
	r.sendOrder("end")
	r.wantEnd(-1)
}

func TestPace(t *testing.T) {
	for name, c := range map[string]struct {
		serves      time.Duration // how long each worker but the first serves; 0 = it fails to start
		fault       bool
		longest     time.Duration
		givesUpNear time.Duration // 0 = never
	}{
		"failing starts":      {0, false, longestWait, startPatience},
		"panics at once":      {time.Millisecond, true, longestFaultWait, faultPatience},
		"panics now and then": {steadyAfter, true, 0, 0},
		"kills":               {100 * time.Millisecond, false, 0, 0},
	} {
		var p restartBackoff
		var longest, gaveUpAfter time.Duration
		began := time.Now()
		now, served := began, began.Add(-time.Hour)
		for now.Sub(began) < time.Hour {
			wait, again := p.delayAfterExit(now, served, c.fault, false)
			if !again {
				gaveUpAfter = now.Sub(began)
				break
			}
			longest, now, served = max(longest, wait), now.Add(wait), time.Time{}
			if c.serves > 0 {
				served, now = now, now.Add(c.serves)
			}
		}
		if longest != c.longest || (gaveUpAfter-c.givesUpNear).Abs() > longestWait {
			t.Errorf("%s: the holder waits up to %v, and gives up after %v", name, longest, gaveUpAfter)
		}
	}
}
