package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// LossMessages are the log messages with which a mount loses a change or begins a new session.
// Mounts of earlier releases have no other sign that a test could read after their end. test/lint
// checks that the sources still have each message.
var LossMessages = []string{
	"changes were refused and are lost",
	"a file does not get its new name",
	"data lost",
	"the servers have not taken a write, so it is undone",
	"the masters have not taken changes, so they are undone",
	"the master ended this session",
	"the masters contradict what they have said before",
}

// SalvageMessages follow a loss within seconds, or minutes if the cluster is full. Some lost
// changes have no other message.
var SalvageMessages = []string{
	"changes that programs had made were undone",
	"what was undone could not be kept",
}

// ExpectLoss writes these lines into a mount's log.
const (
	beginExpecting = "--- lost changes are expected by "
	endExpecting   = "--- lost changes are no longer expected by "
)

// ExpectLoss allows the named mounts, such as mount-1, to lose changes and to begin new sessions
// from now on. A test calls it before it causes a fault with that effect; Cut, and Signal with
// SIGSTOP, call it by themselves. In the cluster of Main, the permission ends with the test.
func (c *Cluster) ExpectLoss(t testing.TB, mounts ...string) {
	t.Helper()
	for _, mount := range mounts {
		c.appendToLog(t, mount, beginExpecting+t.Name())
		if c.shared {
			t.Cleanup(func() { c.appendToLog(t, mount, endExpecting+t.Name()) })
		}
	}
}

func (c *Cluster) appendToLog(t testing.TB, name, line string) {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(c.Dir, "log", name+".log"), os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = fmt.Fprintln(log, line)
		err = errors.Join(err, log.Close())
	}
	if err != nil {
		t.Error(err)
	}
}

// FindLoss returns an error if a mount's log shows a lost change or a new session that no test
// has expected. Rigs that start mounts without a Cluster call it when their test ends.
func FindLoss(name, log string) error {
	const most = 5
	var found []string
	expecting, hasExpected := 0, false
	for line := range strings.Lines(log) {
		has := func(message string) bool { return strings.Contains(line, message) }
		switch {
		case has(beginExpecting):
			expecting, hasExpected = expecting+1, true
		case has(endExpecting):
			expecting--
		case expecting == 0 && slices.ContainsFunc(LossMessages, has),
			!hasExpected && slices.ContainsFunc(SalvageMessages, has):
			found = append(found, line)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return fmt.Errorf("%s has lost changes or begun a new session, and the test does not expect that:\n%s", name,
		strings.Join(found[:min(len(found), most)], ""))
}

// WatchLogs opens the logs that match the patterns. findLoss calls FindLoss for each of them, also
// if they were removed meanwhile, and closes them.
func WatchLogs(patterns ...string) (findLoss func() error) {
	var logs []*os.File
	var failed error
	for _, pattern := range patterns {
		paths, err := filepath.Glob(pattern)
		failed = errors.Join(failed, err)
		for _, path := range paths {
			if log, err := os.Open(path); err != nil {
				failed = errors.Join(failed, err)
			} else {
				logs = append(logs, log)
			}
		}
	}
	return func() error {
		for _, log := range logs {
			text, err := io.ReadAll(log)
			failed = errors.Join(failed, err, log.Close(), FindLoss(filepath.Base(log.Name()), string(text)))
		}
		return failed
	}
}
