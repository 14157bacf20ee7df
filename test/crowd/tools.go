package crowd

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// tools are the programs of others that look at the shared directory, and how each is understood.
var tools = []func(*watcher) error{(*watcher).runLs, (*watcher).runFind, (*watcher).runLs, (*watcher).runDu,
	(*watcher).runLs,
	(*watcher).runTar}

// harmless is what tools may say while others change what they look at.
var harmless = regexp.MustCompile(
	`No such file or directory$|: file changed as we read it$|: File removed before we read it$|` +
		`: File shrank by \d+ bytes; padding with zeros$|^tar: Exiting with failure status due to previous errors$`)

// unfinished is what find and du say when the directory in which they are is moved away: they do
// not find the way back, and list no more.
var unfinished = regexp.MustCompile(`(?m)^find: failed to read file names from file system|^du: fts_read failed`)

// runTool runs a program in the shared directory and gives its output to read.
func (w *watcher) runTool(read func(io.Reader) error, args ...string) error {
	cmd := exec.Command(args[0], args[1:]...)
	var said bytes.Buffer
	cmd.Dir, cmd.Stderr, cmd.Env = w.root, &said, append(os.Environ(), "LC_ALL=C", "TZ=UTC")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	wrong := read(out)
	_, _ = io.Copy(io.Discard, out)
	err = cmd.Wait()
	if unfinished.MatchString(said.String()) {
		wrong = nil
	}
	for line := range strings.Lines(said.String()) {
		if line = strings.TrimSpace(line); !harmless.MatchString(line) &&
			!(len(w.Dirs) > 1 && strings.HasSuffix(line, "Stale file handle")) {
			wrong = errors.Join(wrong, errors.New(line))
		}
	}
	if err != nil && said.Len() == 0 {
		wrong = errors.Join(wrong, err)
	}
	if wrong != nil {
		return fmt.Errorf("%s in %s: %w\n%s", strings.Join(args, " "), w.root, wrong, &said)
	}
	return nil
}

// newListingChecker reads output by lines, of which fields are the name and the kind it is said to
// have, and holds that the listing is complete.
func (w *watcher) newListingChecker(line func(string) (path string, kind byte)) func(io.Reader) error {
	return func(out io.Reader) error {
		all, err := io.ReadAll(out)
		found := map[string][]string{"": nil}
		for s := range strings.Lines(string(all)) {
			path, kind := line(strings.TrimSuffix(s, "\n"))
			if path == "" {
				continue
			}
			if _, want, _ := parseName(filepath.Base(path)); kind != want && kind != '?' {
				return fmt.Errorf("%s is called %c, want %c", path, kind, want)
			}
			found[parentOf(path)] = append(found[parentOf(path)], filepath.Base(path))
		}
		for parent, names := range found {
			err = errors.Join(err, w.checkListedNames(parent, names))
		}
		return err
	}
}

// runLs runs ls, which prints ? for what has gone since it was listed.
func (w *watcher) runLs() error {
	return w.runTool(w.newListingChecker(func(line string) (string, byte) {
		fields := strings.Fields(line)
		if fields[0] == "total" {
			return "", 0
		}
		kind := line[0]
		if kind == '-' && !strings.HasPrefix(line, "-?") {
			kind = file
		} else if strings.Contains(fields[0], "?") {
			kind = '?'
		}
		name, _, _ := strings.Cut(line, " -> ")
		return name[strings.LastIndexByte(name, ' ')+1:], kind
	}), "ls", "-lA")
}

func (w *watcher) runFind() error {
	return w.runTool(w.newListingChecker(func(line string) (string, byte) { return line[2:], line[0] }), "find", ".", "-mindepth", "1",
		"-printf", `%y %P\n`)
}

func (w *watcher) runDu() error {
	return w.runTool(w.newListingChecker(func(line string) (string, byte) {
		_, path, _ := strings.Cut(line, "\t./")
		return path, '?'
	}), "du", "-al")
}

// runTar reads all content.
func (w *watcher) runTar() error {
	return w.runTool(func(out io.Reader) error {
		archive := tar.NewReader(out)
		for {
			h, err := archive.Next()
			if err == io.EOF {
				return nil
			}
			if err != nil {
				return err
			}
			path := strings.TrimSuffix(strings.TrimPrefix(h.Name, "./"), "/")
			if path == "" {
				continue
			}
			program, kind, _ := parseName(filepath.Base(path))
			kinds := map[byte]byte{tar.TypeReg: file, tar.TypeLink: file, tar.TypeDir: dir, tar.TypeSymlink: symlink}
			if got := kinds[h.Typeflag]; got != kind && (h.Typeflag != tar.TypeLink || kind != symlink) {
				return fmt.Errorf("%s is called %c, want %c", path, got, kind)
			}
			p, err := io.ReadAll(archive)
			if err == nil {
				err = checkOrigin(p, program, 0)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		}
	}, "tar", "-cf", "-", ".")
}
