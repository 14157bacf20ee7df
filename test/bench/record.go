package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/version"
)

// record is the JSON object of one measurement: its figures, and when, where and on which commit
// they were measured.
type record struct {
	Time    time.Time `json:"time"`
	Commit  string    `json:"commit"`
	Release string    `json:"release"`
	CPUs    int       `json:"cpus"`
	Machine machine   `json:"machine"`
	results
}

// machine describes the hardware and the system. A fact that is unknown stays empty.
type machine struct {
	Processor  string `json:"processor,omitempty"`
	Virtual    bool   `json:"virtual,omitempty"`
	Memory     uint64 `json:"memory_bytes,omitempty"`
	Kernel     string `json:"kernel,omitempty"`
	Filesystem string `json:"filesystem,omitempty"` // of $TMPDIR, where scripts/bench keeps all data
}

func thisMachine() (m machine) {
	cpuinfo, _ := os.ReadFile("/proc/cpuinfo")
	if name := regexp.MustCompile(`(?m)^model name\s*: (.*)`).FindSubmatch(cpuinfo); name != nil {
		m.Processor = string(name[1])
	}
	m.Virtual = regexp.MustCompile(`(?m)^flags.* hypervisor\b`).Match(cpuinfo)
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) == nil {
		m.Memory = uint64(info.Totalram) * uint64(info.Unit)
	}
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		m.Kernel = unix.ByteSliceToString(name.Release[:])
	}
	m.Filesystem = lastLine("findmnt", "--noheadings", "--output=FSTYPE", "--target", os.TempDir())
	return m
}

// lastLine returns the last line that a program prints, or "" if it prints nothing or is missing.
func lastLine(program string, args ...string) string {
	out, _ := exec.Command(program, args...).Output()
	text := strings.TrimSpace(string(out))
	return text[strings.LastIndex(text, "\n")+1:]
}

func (r *results) write(file string) error {
	m := thisMachine()
	if r.Line != "" {
		m.Filesystem = "tmpfs" // of each site
	}
	b, err := json.MarshalIndent(record{
		Time:    time.Now().UTC().Truncate(time.Second),
		Commit:  lastLine("git", "describe", "--always", "--dirty"),
		Release: version.Release,
		CPUs:    runtime.NumCPU(),
		Machine: m,
		results: *r,
	}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(b, '\n'), 0o644)
}

// readRecords reads a file with one or more records.
func readRecords(file string) (records []*record, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for decoder := json.NewDecoder(f); ; {
		r := &record{}
		err := decoder.Decode(r)
		if errors.Is(err, io.EOF) && len(records) > 0 {
			return records, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w; name a file that a finished scripts/bench --json wrote", file, err)
		}
		records = append(records, r)
	}
}
