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

// encodeForEnv gives the plan to a process that calls Main.
func (p *Plan) encodeForEnv() string {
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
		go exitWithParent()
		(&program{Plan: p}).run()
	case Twin:
		go exitWithParent()
		if err := twin.Run(p.Twin); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
	default:
		w := newWatcher(p)
		go func() {
			awaitParentEnd()
			w.done.Store(true)
		}()
		w.run()
	}
	os.Exit(0)
}

// awaitParentEnd returns when whoever started this process does not need it any more, or has gone.
func awaitParentEnd() { _, _ = os.Stdin.Read(make([]byte, 1)) }

func exitWithParent() {
	awaitParentEnd()
	os.Exit(0)
}

// sharedDirs lists the directories in which all work, as paths from the first of them.
func sharedDirs() []string { return []string{"", formatName(0, dir, 0), formatName(0, dir, 1)} }

// unchangingNames lists the names that are in one of them all the time and never change. Some are
// symbolic links.
func (p *Plan) unchangingNames(parent string) []string {
	if !slices.Contains(sharedDirs(), parent) {
		return nil
	}
	count := p.Bystanders
	if parent != "" {
		count /= 10
	}
	all := make([]string, count)
	for i := range all {
		all[i] = formatName(0, file, i)
		if i%10 == 3 {
			all[i] = formatName(0, symlink, i)
		}
	}
	return all
}

// permanentNames lists all names that are in a directory all the time.
func (p *Plan) permanentNames(parent string) []string {
	all := p.unchangingNames(parent)
	if parent == "" {
		all = append(all, sharedDirs()[1:]...)
		for i := range p.Programs {
			all = append(all, formatName(i+1, file, 0))
		}
	}
	return all
}

// checkListedNames holds that a listing has each name once that was there all the time, and
// nothing that nobody made.
func (p *Plan) checkListedNames(parent string, found []string) error {
	count := map[string]int{}
	for _, name := range found {
		if program, _, _ := parseName(name); program < 0 || program > p.Programs+1 {
			return fmt.Errorf("%q is there, which nobody made", name)
		}
		count[name]++
	}
	for _, name := range p.permanentNames(parent) {
		if count[name] != 1 {
			return fmt.Errorf("%s in %q, which is there all the time, is there %d times", name, parent, count[name])
		}
	}
	return nil
}

// Prepare fills the shared directory.
func (p *Plan) Prepare() error {
	for _, parent := range sharedDirs() {
		at := filepath.Join(p.Dirs[0], parent)
		if err := os.MkdirAll(at, 0o755); err != nil {
			return err
		}
		for _, path := range p.permanentNames(parent) {
			program, kind, number := parseName(path)
			var err error
			switch {
			case kind == symlink:
				err = os.Symlink(formatName(0, file, number), filepath.Join(at, path))
			case kind == file && program == 0:
				err = os.WriteFile(filepath.Join(at, path), encodeWords(0, number, 0, wordSize, 0), 0o644)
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
