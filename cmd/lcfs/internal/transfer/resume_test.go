package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	iofs "io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/volume"
)

const imageSize = largeFile + 4*pieceSize + 5

// A resumeRig copies the file d/image in one direction.
type resumeRig struct {
	*rig
	isPut    bool
	from, to side
	content  []byte
	user     string
}

// runResume begins with a copy that was interrupted behind its first checkpoint.
func runResume(t *testing.T, test func(*resumeRig)) {
	runBothWays(t, func(r *rig, isPut bool, from, to side) {
		rr := &resumeRig{rig: r, isPut: isPut, from: from, to: to, content: make([]byte, imageSize), user: "ann"}
		_, _ = rand.NewChaCha8([32]byte{}).Read(rr.content[:largeFile-pieceSize]) // a hole ends the first step
		copy(rr.content[largeFile+pieceSize:], "end")
		r.must(from.MkdirAll("d", 0o755), from.WriteFile("d/image", rr.content, 0o444), r.v.Sync(bg))
		rr.interrupt(largeFile + 2*pieceSize)
		test(rr)
	})
}

// interrupt runs a copy that stops when it has read this many bytes.
func (r *resumeRig) interrupt(at int64) {
	r.Helper()
	ctx, stop := context.WithCancel(bg)
	defer stop()
	o, kept := r.options(), 0
	o.User, o.KeepDraft = r.user, func(string, string) { kept++ }
	c := newCopier(ctx, volumeSource{r.root}, &localTarget{localRoot: r.local}, newDraftNames("get"), o)
	from := "d"
	if r.isPut {
		other := volume.Open(r.T, r.cfg) // its end releases the lock of the run
		defer func() { r.must(other.Close(bg)) }()
		var err error
		c, err = beginPut(ctx, bg, other, ".", o)
		r.must(err)
		from = r.dir + "/d"
	}
	c.ctx = limitedContext{c.ctx, func() {
		if r.counts.Read.Load() >= at {
			stop()
		}
	}}
	top := &directory{path: "."}
	err := c.copyAll(top, []item{{from: from, typed: true, dir: top, name: "d"}})
	if !errors.Is(err, context.Canceled) || kept != 1 {
		r.Fatalf("the interrupted copy gives %v, and keeps %d drafts", err, kept)
	}
}

// A limitedContext calls check before it reports its error.
type limitedContext struct {
	context.Context
	check func()
}

func (c limitedContext) Err() error {
	c.check()
	return c.Context.Err()
}

func (r *resumeRig) copyPath(from, to string) error {
	o := r.options()
	o.User = r.user
	if r.isPut {
		return Put(bg, bg, r.v, []string{r.dir + "/" + from}, to, o)
	}
	return Get(bg, r.root, []string{from}, r.dir+"/"+to, o)
}

// listDrafts returns the paths of the drafts and checkpoints. A draft comes before its checkpoint.
func (r *resumeRig) listDrafts() (paths []string) {
	entries, err := iofs.ReadDir(r.to.FS(), "d")
	r.must(err)
	for _, e := range entries {
		if draftPattern.MatchString(e.Name()) {
			paths = append(paths, "d/"+e.Name())
		}
	}
	return paths
}

// finish repeats the copy, which must take this many bytes from the draft, and leave none.
func (r *resumeRig) finish(resumed int64) {
	r.Helper()
	r.must(r.copyPath("d", "d"))
	r.wantCopy(resumed)
	if left := r.listDrafts(); len(left) > 0 {
		r.Errorf("%q stay", left)
	}
}

func (r *resumeRig) wantCopy(resumed int64) {
	r.Helper()
	got, err := iofs.ReadFile(r.to.FS(), "d/image")
	if r.must(err); !bytes.Equal(got, r.content) {
		r.Error("the copy has wrong bytes")
	}
	if is, read := r.counts.Resumed.Load(), r.counts.Read.Load(); is != resumed || is+read != imageSize {
		r.Errorf("the copy resumes %d bytes and moves %d; want %d of %d", is, read, resumed, imageSize)
	}
}

// overwrite changes a file in place, and restores its time.
func (r *resumeRig) overwrite(in side, name string, off int64, content []byte) {
	r.Helper()
	was, err := iofs.Stat(in.FS(), name)
	r.must(err, in.Chmod(name, 0o644))
	var f interface {
		io.WriterAt
		io.Closer
	}
	if in == side(r.root) {
		f, err = r.root.OpenFile(name, os.O_WRONLY, 0)
	} else {
		f, err = r.local.OpenFile(name, os.O_WRONLY, 0)
	}
	r.must(err)
	_, err = f.WriteAt(content, off)
	r.must(err, f.Close(), in.Chmod(name, was.Mode()), in.Chtimes(name, time.Time{}, was.ModTime()), r.v.Sync(bg))
}

func TestResume(t *testing.T) {
	runResume(t, func(r *resumeRig) {
		r.interrupt(pieceSize) // a run without a checkpoint of its own loses nothing
		r.overwrite(r.to, r.listDrafts()[0], largeFile, []byte("not synced, and a hole in the source"))
		r.finish(largeFile)
		if is, err := iofs.Stat(r.to.FS(), "d/image"); err != nil || is.Mode() != 0o444 {
			r.Errorf("the copy is %v, %v", is, err)
		}
	})
}

func TestResumeAfterChange(t *testing.T) {
	for name, change := range map[string]func(*resumeRig){
		"source": func(r *resumeRig) {
			r.content[12345]++
			r.overwrite(r.from, "d/image", 12345, r.content[12345:][:1])
		},
		"draft":       func(r *resumeRig) { r.overwrite(r.to, r.listDrafts()[0], 12345, []byte{^r.content[12345]}) },
		"short draft": func(r *resumeRig) { r.must(r.to.Chmod(r.listDrafts()[0], 0o644), r.replaceDraft("")) },
		"permissions": func(r *resumeRig) { r.must(r.to.Chmod(r.listDrafts()[0], 0o666)) },
		"link": func(r *resumeRig) {
			draft := r.listDrafts()[0]
			r.must(r.to.Rename(draft, "d/victim"), r.to.Symlink("victim", draft), r.to.Chmod("d/victim", 0o644))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runResume(t, func(r *resumeRig) {
				change(r)
				r.finish(0)
			})
		})
	}
}

func (r *resumeRig) replaceDraft(content string) error {
	draft := r.listDrafts()[0]
	return errors.Join(r.to.WriteFile(draft, []byte(content), 0), r.to.Chmod(draft, 0o444))
}

// A write of the same bytes stands for compaction.
func TestResumeAfterMovedExtents(t *testing.T) {
	runResume(t, func(r *resumeRig) {
		r.overwrite(r.to, r.listDrafts()[0], 0, r.content[:pieceSize])
		r.finish(largeFile)
	})
}

func TestDraftsOfOthersStay(t *testing.T) {
	runResume(t, func(r *resumeRig) {
		drafts := r.listDrafts()
		r.write(r.from, tree{"small": "x"})
		r.must(r.copyPath("small", "d/"))
		r.user = "bob"
		r.must(r.copyPath("d", "d"))
		if r.wantCopy(0); !slices.Equal(r.listDrafts(), drafts) {
			r.Errorf("%q have become %q", drafts, r.listDrafts())
		}
		r.must(r.to.Chtimes(drafts[1], time.Time{}, time.Now().Add(-draftLife)), r.copyPath("small", "d/"))
		if left := r.listDrafts(); len(left) > 0 {
			r.Errorf("%q stay after a week", left)
		}
	})
}

func TestNeedlessDraftGoes(t *testing.T) {
	for name, change := range map[string]func(*resumeRig){
		"source is gone":  func(r *resumeRig) { r.must(r.from.RemoveAll("d/image")) },
		"source is small": func(r *resumeRig) { r.must(r.from.RemoveAll("d/image"), r.from.WriteFile("d/image", nil, 0o444)) },
		"draft is gone":   func(r *resumeRig) { r.must(r.to.RemoveAll(r.listDrafts()[0])) },
		"copy exists": func(r *resumeRig) {
			r.user = "bob"
			r.must(r.copyPath("d", "d"))
			r.user = "ann"
		},
	} {
		t.Run(name, func(t *testing.T) {
			runResume(t, func(r *resumeRig) {
				change(r)
				if r.must(r.copyPath("d", "d")); len(r.listDrafts()) > 0 {
					r.Errorf("%q stay", r.listDrafts())
				}
			})
		})
	}
}

// sleepyTarget loses its run while it checks a draft.
type sleepyTarget struct{ target }

type sleepyDraft struct{ draftFile }

func (sleepyTarget) checkRun() error { return errSessionEnded }

func (t sleepyTarget) adoptDraft(d draft, perm iofs.FileMode, old *oldDraft) (draftFile, error) {
	out, err := t.target.adoptDraft(d, perm, old)
	return sleepyDraft{out}, err
}

func (sleepyDraft) Truncate(int64) error { return syscall.EIO }

func TestSleepDuringCheckKeepsDraft(t *testing.T) {
	runResume(t, func(r *resumeRig) {
		if r.isPut {
			return // the writer knows the draft of a put by its type
		}
		r.must(r.local.Chtimes(r.listDrafts()[1], time.Time{}, time.Now().Add(10*time.Second-draftLife)))
		o := r.options()
		o.User = r.user
		c := newCopier(bg, volumeSource{r.root}, sleepyTarget{&localTarget{localRoot: r.local}}, newDraftNames("get"), o)
		top := &directory{path: "."}
		r.must(c.copyAll(top, []item{{from: "d", typed: true, dir: top, name: "d"}}))
		r.wantCounts(0, 0, "image")
		time.Sleep(20 * time.Second) // each run begins the draft's week anew
		r.finish(largeFile)
	})
}

// The process of an old draft may wake up, and write.
func TestOldRunCannotChangeCopy(t *testing.T) {
	runResume(t, func(r *resumeRig) {
		if !r.isPut {
			return // a get resumes no draft that is open
		}
		sleeper, err := r.root.OpenFile(r.listDrafts()[0], os.O_RDWR, 0)
		r.must(err, r.copyPath("d", "d"), sleeper.Truncate(0), sleeper.Close())
		r.wantCopy(largeFile)
	})
}

func TestFullTargetKeepsNoDraft(t *testing.T) {
	run(t, func(r *rig) {
		_, err := r.v.CreateProject(bg, lcfs.RootIno, "p", 0o755, fs.Caller{},
			fs.ProjectChange{Bytes: new(int64(2*largeFile + 2*pieceSize))})
		r.must(err)
		r.write(r.local, tree{"f": strings.Repeat("x", 3*largeFile)})
		if err := r.put("f", "p/"); !errors.Is(err, syscall.EDQUOT) {
			r.Errorf("got %v", err)
		}
		r.want(r.root, "p", tree{})
	})
}

// lossyDraft loses its first step, and reports that only to a later write.
type lossyDraft struct{ draftFile }

func (f lossyDraft) WriteAt(p []byte, off int64) (int, error) {
	if off >= largeFile {
		return 0, syscall.EIO
	}
	return len(p), nil
}

type lossyTarget struct{ target }

func (t lossyTarget) createDraft(d draft, perm iofs.FileMode) (draftFile, error) {
	out, err := t.target.createDraft(d, perm)
	return lossyDraft{out}, err
}

func TestLostWriteGetsNoCheckpoint(t *testing.T) {
	run(t, func(r *rig) {
		r.write(r.root, tree{"d/f": strings.Repeat("x", imageSize)})
		c := newCopier(bg, volumeSource{r.root}, lossyTarget{&localTarget{localRoot: r.local}}, newDraftNames("get"),
			r.options())
		top := &directory{path: "."}
		r.must(c.copyAll(top, []item{{from: "d/f", dir: top, name: "f"}}))
		r.wantCounts(0, 0, "f")
		r.want(r.local, ".", tree{})
	})
}

func TestCheckpointNames(t *testing.T) {
	draft, p := newDraftNames("put").next(), checkpoint{1, 1<<64 - 1, 3, 4, 5}
	name, got := cutCheckpoint(draft + p.String())
	if name != draft || got != p || !draftPattern.MatchString(draft+p.String()) {
		t.Errorf("got %s, %+v", name, got)
	}
	for _, name := range []string{draft, draft + strings.Repeat("9", 100), draft + strings.Repeat("0", 100)} {
		if is, got := cutCheckpoint(name); is != name || got.size != 0 {
			t.Errorf("%s has the checkpoint %+v", name, got)
		}
	}
}

// timelessRoot is a disk that root has mounted for all users, and that has no owners.
type timelessRoot struct{ *os.Root }

func (timelessRoot) Chtimes(string, time.Time, time.Time) error { return syscall.EPERM }

func TestDiskRefusesTimes(t *testing.T) {
	run(t, func(r *rig) {
		r.write(r.root, tree{"d/e/f": "slides"})
		c := newCopier(bg, volumeSource{r.root}, &localTarget{localRoot: timelessRoot{r.local}}, newDraftNames("get"),
			r.options())
		top := &directory{path: "."}
		r.must(c.copyAll(top, []item{{from: "d", typed: true, dir: top, name: "d"}}))
		r.wantCounts(1, 0)
		if r.want(r.local, "d", tree{"e/f": "slides"}); r.counts.Undated.Load() != 3 {
			r.Errorf("%d copies lack their time", r.counts.Undated.Load())
		}
	})
}
