package sites

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// jobVariable makes the test's program run a job. The test's own process opens no file in a mount,
// as each of its forks would then wait for that mount.
const jobVariable = "SITES_JOB"

const small, large = 4 << 10, 1 << 20

func TestMain(m *testing.M) {
	text := os.Getenv(jobVariable)
	if text == "" {
		os.Exit(m.Run())
	}
	var j job
	err := json.Unmarshal([]byte(text), &j)
	if err == nil && j.Reads {
		err = j.readFiles()
	} else if err == nil {
		err = j.writeFiles()
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

// job is the work of a program in a mount. The program prints a record for each step.
type job struct {
	Name, Dir   string
	Reads       bool // it reads all files, and writes none
	Count, Size int  // of its synced writes
	Appends     bool // all writes go to one file
	AwaitsMount bool
	Pause       time.Duration
}

// record says that a file had the right bytes up to a length: after an fsync, or in a read.
type record struct {
	File   string
	Length int
	At     time.Time     `json:",omitzero"`
	Took   time.Duration `json:",omitzero"`
}

func makeContent(file string, length int) []byte {
	content := make([]byte, length)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(file))).Read(content)
	return content
}

func isMounted(dir string) bool {
	var info unix.Statfs_t
	return unix.Statfs(dir, &info) == nil && info.Type == unix.FUSE_SUPER_MAGIC
}

func (j job) writeFiles() error {
	for j.AwaitsMount && !isMounted(j.Dir) {
		time.Sleep(20 * time.Millisecond)
	}
	for i := range j.Count {
		r := record{File: fmt.Sprint(j.Name, "-", i), Length: j.Size}
		if j.Appends {
			r = record{File: j.Name, Length: (i + 1) * j.Size}
		}
		if err := j.appendSynced(r); err != nil {
			return err
		}
		time.Sleep(j.Pause)
	}
	return nil
}

func (j job) appendSynced(r record) error {
	data, began := makeContent(r.File, r.Length)[r.Length-j.Size:], time.Now()
	f, err := os.OpenFile(filepath.Join(j.Dir, r.File), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync()); err != nil {
		return err
	}
	r.At, r.Took = time.Now(), time.Since(began)
	return json.NewEncoder(os.Stdout).Encode(r)
}

func (j job) readFiles() error {
	entries, failures := os.ReadDir(j.Dir)
	for _, e := range entries {
		if e.IsDir() {
			continue // lost+found
		}
		data, err := os.ReadFile(filepath.Join(j.Dir, e.Name()))
		if !bytes.Equal(data, makeContent(e.Name(), len(data))) {
			err = errors.Join(err, fmt.Errorf("%s has bytes that no program wrote", e.Name()))
		}
		r := record{File: e.Name(), Length: len(data)}
		failures = errors.Join(failures, err, json.NewEncoder(os.Stdout).Encode(r))
	}
	return failures
}

func (m *machine) startJob(j job) *process {
	j.Dir = m.path("mnt")
	program, err := os.Executable()
	must(m.t, err)
	text, err := json.Marshal(j)
	must(m.t, err)
	cmd := m.command(program)
	cmd.Env = append(cmd.Env, jobVariable+"="+string(text))
	return m.start(j.Name, cmd)
}

func (m *machine) runJob(j job) []record {
	m.t.Helper()
	p := m.startJob(j)
	p.awaitSuccess()
	return listRecords(p)
}

// listRecords returns the records that jobs have printed so far.
func listRecords(jobs ...*process) (records []record) {
	for _, p := range jobs {
		for text := range strings.Lines(p.readLog()) {
			var r record
			if json.Unmarshal([]byte(text), &r) == nil {
				records = append(records, r)
			}
		}
	}
	return records
}

// findMissing reads every file in the machine's mount, and returns the writes that the files lack.
func (m *machine) findMissing(writes []record) (missing []record) {
	m.t.Helper()
	lengths := map[string]int{}
	for _, r := range m.runJob(job{Name: "reader", Reads: true}) {
		lengths[r.File] = r.Length
	}
	for _, w := range writes {
		if lengths[w.File] < w.Length {
			missing = append(missing, w)
		}
	}
	return missing
}
