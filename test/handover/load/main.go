package main

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// job is the work of one process.
type job struct {
	name  string
	group string // for -only and -without
	run   func(*worker)
	check func(*worker) // in a fresh mount
}

// jobs start in this order, each after the previous one has prepared its files.
var jobs = []job{
	{"data", "data", changeData, checkTree},
	{"stream", "stream", writeStreams, checkTree},
	{"names", "names", changeNames, checkTree},
	{"mapping", "mapping", useMapping, checkTree},
	{"listing", "listing", listSlowly, nil},
	{"append-0", "append", appendRecords, nil},
	{"append-1", "append", appendRecords, nil},
	{"append-2", "append", appendRecords, checkRecords},
	{"follower", "append", followRecords, nil},
	{"locker", "locks", holdLocks, nil},
	{"rival", "locks", tryLocks, nil},
	{"waiter-0", "locks", awaitLock, nil},
	{"waiter-1", "locks", awaitLock, nil},
	{"counter-0", "locks", countUnderLock, checkCounters},
	{"counter-1", "locks", countUnderLock, nil},
	{"frozen", "frozen", readUnchangingDir, nil},
	{"neighbour", "neighbour", breakLeases, nil},
	{"git", "git", runProgram, checkProgram},
	{"compile", "compile", runProgram, checkProgram},
	{"sqlite-delete", "sqlite", runProgram, checkProgram},
	{"sqlite-wal", "sqlite", runProgram, checkProgram},
}

var (
	flags     = flag.NewFlagSet("load", flag.ExitOnError)
	seed      = flags.Uint64("seed", 1, "decides the operations")
	only      = flags.String("only", "", "run only these groups of workers, such as data,names")
	without   = flags.String("without", "", "leave out these groups of workers, such as git,compile,sqlite")
	other     = flags.String("other", "", "DIR in a second mount: some workers append and lock through it")
	neighbour = flags.Bool("neighbour", false, "work through -other in the workers' directories, against leases")
	frozen    = flags.String("frozen", "", "a directory that never changes, such as one in .snapshots: keep reading it")
	ask       = flags.Bool("ask", false, "answer each line of standard input, and end with it")
	idle      = flags.Duration("idle", 0, "the shortest rest of a worker between its rounds")
	jobName   = flags.String("job", "", "be this worker; run sets the flag")
)

func main() {
	if len(os.Args) < 2 || flags.Parse(os.Args[2:]) != nil || flags.NArg() != 2 {
		exitWithError("usage: load run|check [flags] STATE DIR")
	}
	switch {
	case os.Args[1] == "check":
		checkAll()
	case os.Args[1] != "run":
		exitWithError("unknown command %s; use run or check", os.Args[1])
	case *jobName == "":
		runAll()
	default:
		j := jobs[slices.IndexFunc(jobs, func(j job) bool { return j.name == *jobName })]
		j.run(newWorker(j.name))
	}
}

func exitWithError(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "load %s at %s: %s\n", *jobName, time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
	os.Exit(1)
}

func must(err error) {
	if err != nil {
		exitWithError("%v", err)
	}
}

func checkAll() {
	var ran []string
	loadState("jobs", &ran)
	for _, j := range jobs {
		if j.check != nil && slices.Contains(ran, j.name) {
			*jobName = j.name
			j.check(newWorker(j.name))
		}
	}
}

func (j job) isSelected() bool {
	in := func(list string) bool { return slices.Contains(strings.Split(list, ","), j.group) }
	switch j.name {
	case "follower":
		if *other != "" { // a user's mount may show zeros for the newest bytes of another mount
			return false
		}
	case "frozen":
		return *frozen != ""
	case "neighbour":
		return *neighbour
	}
	return (*only == "" || in(*only)) && !in(*without)
}

// crew is the running workers.
type crew struct {
	mu               sync.Mutex
	changed          *sync.Cond
	reports          map[string]int // by worker
	longest, overall timedCall      // since the last answer, and since the start
	running          sync.WaitGroup
}

func runAll() {
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGTERM, syscall.SIGINT)
	must(os.MkdirAll(flags.Arg(0), 0o755))
	must(os.MkdirAll(flags.Arg(1), 0o755))
	c := &crew{reports: map[string]int{}}
	c.changed = sync.NewCond(&c.mu)
	var names, timed []string
	var stops []func()
	for _, j := range jobs {
		if !j.isSelected() {
			continue
		}
		names, stops = append(names, j.name), append(stops, c.startWorker(j.name))
		c.awaitReports([]string{j.name}, map[string]int{j.name: 1})
		if _, program := programs[j.name]; !program && !strings.HasPrefix(j.name, "waiter") {
			timed = append(timed, j.name)
		}
	}
	saveState("jobs", names)
	c.awaitRounds(timed)
	c.overall = timedCall{}
	fmt.Println("ready")
	if *ask {
		go func() {
			for in := bufio.NewScanner(os.Stdin); in.Scan(); {
				fmt.Println(c.awaitRounds(timed))
			}
			end <- syscall.SIGTERM
		}()
	}
	<-end
	for _, stop := range slices.Backward(stops) { // so the rival ends before the locker
		stop()
	}
	c.running.Wait()
	fmt.Println(c.overall)
}

// startWorker starts a worker. stop ends the worker's input, and waits for its end unless the
// worker itself waits for the locker's end.
func (c *crew) startWorker(name string) (stop func()) {
	self, err := os.Executable()
	must(err)
	cmd := exec.Command(self, slices.Concat([]string{"run", "-job", name}, os.Args[2:])...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must(err)
	out, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	ended := make(chan struct{})
	c.running.Go(func() {
		defer close(ended)
		c.readReports(name, out)
		if err := cmd.Wait(); err != nil {
			exitWithError("worker %s: %v", name, err)
		}
	})
	return func() {
		_ = in.Close() // Wait may have closed it
		if !strings.HasPrefix(name, "waiter") {
			<-ended
		}
	}
}

// readReports reads a worker's reports: a line before each round, with the longest call of the
// last.
func (c *crew) readReports(name string, out io.Reader) {
	for in := bufio.NewScanner(out); in.Scan(); {
		var call timedCall
		_, err := fmt.Sscan(in.Text(), &call.took, &call.name)
		must(err)
		call.name += " by " + name
		c.mu.Lock()
		c.reports[name]++
		c.longest, c.overall = longerCall(c.longest, call), longerCall(c.overall, call)
		c.mu.Unlock()
		c.changed.Broadcast()
	}
}

func (c *crew) awaitReports(names []string, reports map[string]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for slices.ContainsFunc(names, func(name string) bool { return c.reports[name] < reports[name] }) {
		c.changed.Wait()
	}
}

// awaitRounds waits until each named worker has begun and ended a round.
func (c *crew) awaitRounds(names []string) (longest timedCall) {
	want := map[string]int{}
	c.mu.Lock()
	for _, name := range names {
		want[name] = c.reports[name] + 2
	}
	c.mu.Unlock()
	c.awaitReports(names, want)
	c.mu.Lock()
	defer c.mu.Unlock()
	longest, c.longest = c.longest, timedCall{}
	return longest
}
