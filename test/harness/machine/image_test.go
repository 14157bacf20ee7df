package machine

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// TestImage has several tests ask for an image at once, with a program in the place of mmdebstrap.
func TestImage(t *testing.T) {
	if why := Unavailable(); why != "" {
		t.Skip(why)
	}
	dir := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	maker := func(script string) {
		must(t, os.WriteFile(filepath.Join(dir, "mmdebstrap"), []byte("#!/bin/bash\nset -e\nmkdir \"${@: -1}\"\n"+script), 0o755))
	}
	files := func(pattern string) int {
		found, err := filepath.Glob(filepath.Join(dir, "lcfs-tools", pattern))
		must(t, err)
		return len(found)
	}

	maker("exit 1")
	if image, err := findOrMakeImage(nil); err == nil || files("*") != 0 {
		t.Errorf("a maker that fails gave the image %q (%v), and left %d files", image, err, files("*"))
	}

	must(t, os.MkdirAll(filepath.Join(dir, "lcfs-tools/debian.new-1/half"), 0o755)) // as of a maker that was killed
	maker(`mktemp "${@: -1}/made-XXXX"`)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if _, err := findOrMakeImage([]string{"samba", "attr"}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if files("*") != 1 || files("debian-*-attr,samba,systemd/*") != 1 {
		t.Errorf("%d files are in the cache, and %d in the image; want one each", files("*"), files("debian-*/*"))
	}
}
