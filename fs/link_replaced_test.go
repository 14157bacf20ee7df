package fs

import (
	"testing"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness/memnet"
)

// TestLinkReplaced makes the kernel's two tries of a link whose source another mount keeps
// replacing.
func TestLinkReplaced(t *testing.T) { memnet.Run(t, testLinkReplaced) }

func testLinkReplaced(t *testing.T) {
	const root, moment = lcfs.RootIno, 50 * time.Millisecond // much shorter than a turn
	cfg := newConfig(t)
	linker, replacer := openVolume(t, cfg), openVolume(t, cfg)
	replace := func() error {
		if _, err := replacer.ops.Create(bg, root, "next", meta.TypeFile|0o644, 0, ops.Caller{}); err != nil {
			return err
		}
		return replacer.ops.Rename(bg, root, "next", root, "name", 0)
	}
	lookup := func() lcfs.Ino {
		a, err := linker.ops.Lookup(bg, root, "name")
		must(t, err)
		return a.Ino
	}
	link := func(ino lcfs.Ino, name string, want lcfs.Kind) {
		t.Helper()
		if _, err := linker.ops.LinkForKernel(bg, ino, root, name); lcfs.KindOf(err) != want {
			t.Fatalf("link as %s: %v, want %v", name, err, want)
		}
	}
	promptly := func(what string, do func()) {
		t.Helper()
		began := time.Now()
		if do(); time.Since(began) > moment {
			t.Errorf("%s has waited for %v", what, time.Since(began))
		}
	}
	must(t, replace())
	old := lookup()
	must(t, replace())
	link(old, "copy", lcfs.Stale)
	promptly("another link", func() { link(old, "other", lcfs.Stale) })
	source, replaced := lookup(), make(chan error)
	go func() { replaced <- replace() }()
	time.Sleep(moment)
	_, err := linker.ops.LinkForKernel(bg, source, root, "copy")
	must(t, err)
	promptly("the rename after a link", func() { must(t, <-replaced) })

	// a descriptor leads to the same file twice
	link(old, "back", lcfs.Stale)
	link(old, "back", lcfs.NotFound)
	promptly("the rename after a failed link", func() { must(t, replace()) })
	must(t, linker.Close(bg))
	must(t, replacer.Close(bg))
}
