package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

// measureEightAtOnce has as many programs work at once, each in a directory of its own.
func measureEightAtOnce(r *run) error {
	const programs = 8
	b := randomMiB()[:4096]
	all := func(do func(path string) error) func() (float64, error) {
		return func() (float64, error) {
			var done atomic.Int64
			errs := make(chan error, programs)
			for i := range programs {
				go func() {
					_, err := repeatWithinLimit(files/programs, func(n int) error {
						done.Add(1)
						return do(filepath.Join(r.dir, fmt.Sprint("program", i), fmt.Sprint("file", n)))
					})
					errs <- err
				}()
			}
			var err error
			for range programs {
				err = errors.Join(err, <-errs)
			}
			return float64(done.Load()), err
		}
	}
	for i := range programs {
		if err := os.Mkdir(filepath.Join(r.dir, fmt.Sprint("program", i)), 0o755); err != nil {
			return err
		}
	}
	if err := r.measureRow("write files of 4 KiB, 8 at once", "files/s",
		all(func(path string) error { return os.WriteFile(path, b, 0o644) })); err != nil {
		return err
	}
	return r.measureRow("stat, 8 at once", "op/s", all(func(path string) error {
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) { // a slow filesystem has fewer
			return err
		}
		return nil
	}))
}

// measurePrograms times the programs that developers wait for. The repository is that of the
// filesystem itself.
func measurePrograms(r *run) error {
	repo, hello := filepath.Join(r.dir, "repository"), filepath.Join(r.dir, "hello")
	if err := os.Mkdir(hello, 0o755); err != nil {
		return err
	}
	for name, text := range map[string]string{"go.mod": "module hello\n",
		"main.go": "package main\n\nimport \"fmt\"\n\nfunc main() { fmt.Println(\"hello\") }\n"} {
		if err := os.WriteFile(filepath.Join(hello, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	began := time.Now().Add(-time.Second)
	for _, step := range []struct {
		name, dir string
		command   []string
	}{
		{"git clone", r.dir, []string{"git", "clone", "-q", "--no-local", ".", repo}},
		{"git status", repo, []string{"git", "status"}},
		{"git status, again", repo, []string{"git", "status"}},
		{"go build, nothing cached", hello, []string{"go", "build", "-o", "hello", "."}},
	} {
		cmd := exec.Command(step.command[0], step.command[1:]...)
		cmd.Dir = step.dir
		cmd.Env = append(os.Environ(), "GOCACHE="+filepath.Join(r.dir, "cache"), "GOFLAGS=", "CGO_ENABLED=0")
		if step.name == "git clone" {
			cmd.Dir = "" // the source tree
		}
		if step.name == "git status" {
			// git reads the files that are not older than its index. Chance would decide which.
			if err := os.Chtimes(filepath.Join(repo, ".git", "index"), began, began); err != nil {
				return err
			}
		}
		if err := r.measureRow(step.name, "a minute", func() (float64, error) {
			return 60, runWithOutputInError(cmd)
		}); err != nil {
			return err
		}
	}
	return nil
}

// measureSourceTree unpacks Go's own source, some 11,000 files, and removes it.
func measureSourceTree(r *run) error {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return err
	}
	archive := filepath.Join(os.TempDir(), "lcfs-bench-source.tar")
	if _, err := os.Stat(archive); err != nil {
		if err := exec.Command("tar", "-cf", archive, "-C", strings.TrimSpace(string(root)), "src").Run(); err != nil {
			return err
		}
	}
	list, err := exec.Command("tar", "-tf", archive).Output()
	if err != nil {
		return err
	}
	count := float64(strings.Count(string(list), "\n"))
	for _, step := range [][]string{{"untar Go's source", "tar", "-xf", archive, "-C", r.dir},
		{"rm -rf Go's source", "rm", "-rf", filepath.Join(r.dir, "src")}} {
		if err := r.measureRow(step[0], "files/s", func() (float64, error) {
			return count,
				exec.Command(step[1], step[2:]...).Run()
		}); err != nil {
			return err
		}
	}
	return nil
}
