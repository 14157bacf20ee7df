package together

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"lcfs/fs"
)

// runGoProgram uses the volume by path, with the mounts' key directory. The program copies a file
// of a mount, and reads all files.
func (r *rig) runGoProgram() {
	from, to := chooseOne(r, areas...)+"/for-go", chooseOne(r, areas...)+"/from-go"
	r.storeFile(from, 1+r.Rand.IntN(2<<20))
	ctx, cancel := context.WithTimeout(r.Context(), hangsAfter)
	defer cancel()
	volume, err := fs.OpenKeyDir(ctx, filepath.Dir(r.keyFile()), fs.Config{})
	r.Must(err)
	defer func() { r.Must(volume.Close(ctx)) }()
	root := volume.Root(ctx)
	content, err := root.ReadFile(from)
	r.Must(err)
	r.removeAll(to)
	r.Must(errors.Join(root.WriteFile(to+".new", content, 0o644), root.Rename(to+".new", to), volume.Sync(ctx)))
	r.update(func(m *model) { m.files[to] = newVersion(m.files[from].content) })
	if seen, err := os.ReadFile(filepath.Join(r.anyMount(), to)); err != nil || sumOf(seen) != sumOf(content) {
		r.Fatalf("a mount reads other bytes from %s: %v", to, err)
	}
	r.settle(func() {
		for path, want := range r.now().files {
			if got, err := root.ReadFile(path); err != nil || sumOf(got) != want.sum {
				r.Fatalf("the Go program reads other bytes from %s: %v", path, err)
			}
		}
	})
}
