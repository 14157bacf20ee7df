package heal

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/internal/keydir"
	"lcfs/pkg/pki"
	"lcfs/test/cluster"
)

// TestGoProgram uses a volume by path, beside a mount with the same key directory. The program
// meets a dead leader, shards and a full disk.
func TestGoProgram(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	disk := t.TempDir()
	for i := range 4 {
		SmallDisk(t, filepath.Join(disk, "data", Server(i)), "300m")
	}
	w := NewCheckedCluster(t, cluster.Config{Masters: 3, Chunkservers: 4, Replicas: 2, Data: disk})
	w.MustRun(t, "set", "coding=on", "coding-after=0s")
	volume, err := fs.OpenKeyDir(ctx, w.KeyDir(), fs.Config{})
	w.Must(err)
	defer func() { w.Must(volume.Close(ctx)) }()
	root, data := volume.Root(ctx), make([]byte, 9<<20)
	rand.Read(data)
	compare := func(got []byte, err error) {
		t.Helper()
		if err != nil || !bytes.Equal(got, data) {
			t.Fatalf("read other bytes, %d of them: %v", len(got), err)
		}
	}

	theirs := filepath.Join(w.Mounts[0], "theirs")
	w.Must(os.WriteFile(theirs, data, 0o644))
	compare(root.ReadFile("theirs"))
	cluster.Wait(t, "the file to become shards", func() error {
		_ = w.Command("verify", theirs).Run() // closes the chunk
		info, err := volume.Info(ctx, "theirs")
		if err == nil && !slices.ContainsFunc(info.Chunks, func(c fs.ChunkInfo) bool { return c.Code != "" }) {
			err = fmt.Errorf("it has %+v", info.Chunks)
		}
		return err
	})
	compare(root.ReadFile("theirs"))

	w.Votes(2)
	h, err := root.Create("ours")
	w.Must(err)
	_, err = h.Write(data[:1000])
	w.Must(err)
	w.Kill(t, w.AwaitLeader(t))
	_, err = h.Write(data[1000:])
	w.Must(errors.Join(err, h.Close()))
	compare(os.ReadFile(filepath.Join(w.Mounts[0], "ours")))

	for i := range 4 {
		w.Must(fillDisk(filepath.Join(disk, "data", Server(i), "ballast")))
	}
	for i := 0; err == nil; i++ {
		if h, err = root.Create(fmt.Sprint(i)); err == nil {
			_, err = h.Write(data)
			err = errors.Join(err, h.Sync(), h.Close())
		}
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("on full disks: %v", err)
	}
	compare(root.ReadFile("ours"))
}

// TestGoProgramRenews opens a key directory from 'lcfs key create' for a moment, as a job of cron
// would. The directory must get a new certificate, and forget a former master.
func TestGoProgramRenews(t *testing.T) {
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1,
		Set: []string{"certificate-life=2m"}})
	dir := t.TempDir()
	token, err := w.Command("token", "create", "--role", "client").Output()
	w.Must(err)
	create := w.Command("key", "create", dir)
	create.Stdin = bytes.NewReader(token)
	key, err := create.Output()
	w.Must(err)
	w.MustRun(t, append([]string{"key", "add", "--mount", w.Mounts[0]}, strings.Fields(string(key))...)...)
	masters, err := keydir.ReadMasters(dir)
	w.Must(errors.Join(err, keydir.SaveMasters(dir, append(masters, cluster.FreeAddress()))))
	first, err := pki.Load(dir)
	w.Must(err)
	cluster.Wait(t, "a new certificate", func() error {
		if pki.Due(first.Cert.Leaf, time.Now()) {
			volume, err := fs.OpenKeyDir(t.Context(), dir, fs.Config{})
			w.Must(err)
			w.Must(volume.Close(t.Context()))
		}
		if kept, err := pki.Load(dir); err != nil || kept.Cert.Leaf.Equal(first.Cert.Leaf) {
			return errors.Join(err, errors.New("the directory has the first one"))
		}
		return nil
	})
	if kept, err := keydir.ReadMasters(dir); err != nil || !slices.Equal(kept, masters) {
		t.Errorf("the directory has the masters %q, %v; want %q", kept, err, masters)
	}
}
