package crowd

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"lcfs/test/crowd/twin"
)

// Plan tells a process of the crowd what to do. The process gets the plan in its environment.
type Plan struct {
	Seed       uint64
	Dirs       []string // the shared directory, in each mount
	Programs   int      // number of workers; one more may come and go
	Steps      int      // steps of each worker
	Stay       int      // approximate steps before a worker changes mounts
	Bystanders int      // names that never change

	Twin twin.Config // all that a process with the role Twin needs

	Role   string // Work, Twin, or the role of a watcher
	Number int    // number of the process; workers count from 1
}

// The roles of the processes.
const (
	Work  = "work"
	Twin  = "twin"
	Look  = "look"
	Tools = "tools" // looks with ls, find, du and tar
)

const variable = "LCFS_TEST_CROWD"

// environment gives the plan to a process that calls Main.
func (p *Plan) environment() string {
	b, err := json.Marshal(p)
	if err != nil {
		panic(err)
	}
	return variable + "=" + string(b)
}

// Main runs the plan and exits if this process belongs to the crowd. In any other process, Main
// returns.
func Main() {
	plan, there := os.LookupEnv(variable)
	if !there {
		return
	}
	p := &Plan{}
	if err := json.Unmarshal([]byte(plan), p); err != nil {
		panic(err)
	}
	syscall.Umask(0)
	switch p.Role {
	case Work:
		go exitAtEnd()
		(&program{Plan: p}).run()
	case Twin:
		go exitAtEnd()
		if err := twin.Run(p.Twin); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
	default:
		w := newWatcher(p)
		go func() {
			awaitEnd()
			w.done.Store(true)
		}()
		w.run()
	}
	os.Exit(0)
}

// awaitEnd returns when whoever started this process does not need it any more, or has gone.
func awaitEnd() { _, _ = os.Stdin.Read(make([]byte, 1)) }

func exitAtEnd() {
	awaitEnd()
	os.Exit(0)
}

// shared lists the directories in which all work, as paths from the first of them.
func shared() []string { return []string{"", name(0, dir, 0), name(0, dir, 1)} }

// bystanders lists the names that are in one of them all the time and never change. Some are
// symbolic links.
func (p *Plan) bystanders(parent string) []string {
	if !slices.Contains(shared(), parent) {
		return nil
	}
	count := p.Bystanders
	if parent != "" {
		count /= 10
	}
	all := make([]string, count)
	for i := range all {
		all[i] = name(0, file, i)
		if i%10 == 3 {
			all[i] = name(0, symlink, i)
		}
	}
	return all
}

// permanent lists all names that are in a directory all the time.
func (p *Plan) permanent(parent string) []string {
	all := p.bystanders(parent)
	if parent == "" {
		all = append(all, shared()[1:]...)
		for i := range p.Programs {
			all = append(all, name(i+1, file, 0))
		}
	}
	return all
}

// complete holds that a listing has each name once that was there all the time, and
// nothing that nobody made.
func (p *Plan) complete(parent string, found []string) error {
	count := map[string]int{}
	for _, name := range found {
		if program, _, _ := meaning(name); program < 0 || program > p.Programs+1 {
			return fmt.Errorf("%q is there, which nobody made", name)
		}
		count[name]++
	}
	for _, name := range p.permanent(parent) {
		if count[name] != 1 {
			return fmt.Errorf("%s in %q, which is there all the time, is there %d times", name, parent, count[name])
		}
	}
	return nil
}

// Prepare fills the shared directory.
func (p *Plan) Prepare() error {
	for _, parent := range shared() {
		at := filepath.Join(p.Dirs[0], parent)
		if err := os.MkdirAll(at, 0o755); err != nil {
			return err
		}
		for _, path := range p.permanent(parent) {
			program, kind, number := meaning(path)
			var err error
			switch {
			case kind == symlink:
				err = os.Symlink(name(0, file, number), filepath.Join(at, path))
			case kind == file && program == 0:
				err = os.WriteFile(filepath.Join(at, path), words(0, number, 0, wordSize, 0), 0o644)
			case kind == file:
				err = os.WriteFile(filepath.Join(at, path), nil, 0o644)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
