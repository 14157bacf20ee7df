package together

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
)

const (
	seriesProgram = programs + 2 // after the administrator's number and the copier's
	seriesRounds  = 8            // of each mount, in one step; each has six changes, so a step needs several holds
	seriesNames   = 3            // of the results of one mount
)

// seriesDir is the directory of an area in which the mounts make their series.
func seriesDir(area string) string { return area + "/series" }

// A series is one mount's part in a step of runSeries.
type series struct {
	r          *rig
	number     int    // of the mount
	mount, dir string // dir is a path in the volume
	tag        string // tells this step's lines from those of other steps
	logged     string
	claims     [seriesRounds]bool // the mount has created these
}

// runSeries has both mounts change one directory without a rest, so that its write lease rotates.
// Both keep a log open, and each has files open that the other one removes.
func (p *program) runSeries() error {
	r, dir := p.r, seriesDir(p.chooseArea())
	log := dir + "/log"
	var both [2]*series
	for i := range both {
		both[i] = &series{r: r, number: i, mount: r.Mounts[i], dir: dir, tag: fmt.Sprint(i, "-", p.random.Uint32())}
	}
	if r.now().files[log] != nil {
		if err := p.remove(log); err != nil {
			return err
		}
	}
	for _, stage := range []func(s, other *series) error{(*series).openFiles, (*series).change, (*series).closeFiles} {
		var running sync.WaitGroup
		var failures [len(both)]error
		for i, s := range both {
			running.Go(func() { failures[i] = stage(s, both[1-i]) })
		}
		running.Wait()
		if err := errors.Join(failures[:]...); err != nil {
			return err
		}
	}
	mount := p.chooseMount()
	if err := r.checkSharedLog(mount, log, []string{both[0].logged, both[1].logged}); err != nil {
		return err
	}
	return compareTree(mount, dir, r.now().files)
}

func (s *series) pathOf(name string) string { return filepath.Join(s.mount, s.dir, name) }

func (s *series) formatLine(round int) string { return fmt.Sprintln(s.tag, round) }

// nameHeld names a file that this mount has open, and that the other mount removes in a round.
func (s *series) nameHeld(round int) string { return fmt.Sprint("held-", s.number, "-", round) }

func nameClaim(round int) string { return fmt.Sprint("claim-", round) }

func (s *series) openFiles(*series) error {
	_, err := s.r.call("Open", Args{Path: s.pathOf("log"), Flags: os.O_WRONLY | os.O_CREATE | os.O_APPEND})
	for round := 0; round < seriesRounds && err == nil; round++ {
		_, err = s.r.call("Open", Args{Path: s.pathOf(s.nameHeld(round)), Flags: os.O_RDONLY | os.O_CREATE | os.O_EXCL})
	}
	return err
}

func (s *series) change(other *series) error {
	for round := range seriesRounds {
		if err := s.runRound(other, round); err != nil {
			return fmt.Errorf("round %d of a series: %w", round, err)
		}
	}
	return nil
}

// runRound competes for a new name, logs a line, and publishes a result by a rename. It then writes
// to a file that the other mount has open, and removes it.
func (s *series) runRound(other *series, round int) error {
	text, result := s.formatLine(round), fmt.Sprint("result-", s.number, "-", round%seriesNames)
	line, draft, held := []byte(text), s.pathOf(result+".new"), s.pathOf(other.nameHeld(round))
	claimed, err := s.r.call("Claim", Args{Path: s.pathOf(nameClaim(round)), Data: line})
	if err != nil {
		return err
	}
	s.claims[round], s.logged = claimed != "", s.logged+text
	s.r.owner.store(s.dir+"/"+result, line)
	for _, call := range []struct {
		method string
		args   Args
	}{
		{"WriteKept", Args{Path: s.pathOf("log"), Data: line}},
		{"Save", Args{Path: draft, Data: line, Flags: os.O_CREATE | os.O_EXCL}},
		{"Rename", Args{Path: draft, To: s.pathOf(result)}},
		{"Save", Args{Path: held, Data: line}},
		{"Remove", Args{Path: held}},
	} {
		if _, err := s.r.call(call.method, call.args); err != nil {
			return err
		}
	}
	return nil
}

// closeFiles checks the removed files and the claims. It removes the claims of the other mount.
func (s *series) closeFiles(other *series) error {
	for round := range seriesRounds {
		held, want := s.pathOf(s.nameHeld(round)), sumOf([]byte(other.formatLine(round)))
		if sum, err := s.r.call("ReadKept", Args{Path: held}); err != nil || sum != want {
			return errors.Join(err, fmt.Errorf("%s lacks the bytes that another mount has closed before its removal", held))
		}
		claim := s.pathOf(nameClaim(round))
		if s.claims[round] == other.claims[round] {
			return fmt.Errorf("O_EXCL has given the same answer for %s in both mounts; created: %v", claim, s.claims[round])
		}
		if s.claims[round] {
			continue
		}
		if sum, err := s.r.call("Read", Args{Path: claim}); err != nil || sum != want {
			return errors.Join(err, fmt.Errorf("%s lacks the bytes of the mount that has created it", claim))
		}
		if _, err := s.r.call("Remove", Args{Path: claim}); err != nil {
			return err
		}
	}
	_, err := s.r.call("Close", Args{Path: s.pathOf("log")})
	return err
}
