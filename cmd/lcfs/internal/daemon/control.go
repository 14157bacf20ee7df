package daemon

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/fs"
	"lcfs/internal/undoplan"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/rundir"
)

// control serves the control sockets of a process with mounts, to this user only. A key in the
// sockets' names identifies the data directory. Requests and answers are JSON over HTTP.
type control struct {
	srv   *http.Server
	file  string // path of the socket that is a file
	shelf holder.Shelf
}

// State describes the process and its mounts. It is the answer to GET /.
type State struct {
	DataDir string   `json:"data_dir"` // "" if the cluster runs elsewhere
	Volume  string   `json:"volume"`
	Mounts  []string `json:"mounts"`
	Devices []string `json:"devices"` // of the mounts, as in /proc/self/mountinfo
	// ReadOnly lists the devices of the mounts that were created as read-only.
	ReadOnly []string `json:"read_only,omitempty"`
	// NoSnapshots lists the devices of the mounts with Showing.NoSnapshots.
	NoSnapshots []string `json:"no_snapshots,omitempty"`
	// Subdirs has Showing.Subdir by device.
	Subdirs map[string]string `json:"subdirs,omitempty"`
	Ending  bool              `json:"ending"`
	// Given is Config.Given.
	Given map[string]string `json:"given,omitempty"`
	// Common is Config.Common. Processes up to 0.6 do not send it.
	Common *CommonOptions `json:"common,omitempty"`
	// IdentityDir and Masters let a command reach the cluster.
	IdentityDir string   `json:"identity_dir,omitempty"`
	Masters     []string `json:"masters,omitempty"`
	// Lineage is the same for a worker and all its successors.
	Lineage   string `json:"lineage,omitempty"`
	PID       int    `json:"pid,omitempty"`
	HolderPID int    `json:"holder_pid,omitempty"` // 0 while a holder that has died is not replaced yet
	Version   string `json:"version,omitempty"`
	// KeepsKey says that a successor needs no passphrase. It is true from 0.4 on.
	KeepsKey bool `json:"keeps_key,omitempty"`
	// IsCopy says that the mounts show an offsite copy.
	IsCopy bool `json:"is_copy,omitempty"`
}

// Request is the body of all other calls. A new call gets one field, with a type of its own.
type Request struct {
	Mount string `json:"mount"`          // mount point
	Path  string `json:"path,omitempty"` // relative to the mount point
	bind  place  // the bind mount through which Serving has found Path, if any

	Show *Showing `json:"show,omitempty"` // for mount-as
	// Again says that the previous worker has died over this request, and may have done it. For
	// umount, the caller may also have unmounted by itself.
	Again bool `json:"again,omitempty"`
	// WantsRefusal makes umount answer with an Unmounted, in place of the bare list of copies.
	WantsRefusal bool `json:"wants_refusal,omitempty"`
	Force        bool `json:"force,omitempty"` // umount goes on while changes wait for room

	ID     string   `json:"id,omitempty"`     // for replace and warm
	Binary *Binary  `json:"binary,omitempty"` // for replace
	Paths  [][]byte `json:"paths,omitempty"`  // for warm; as bytes, because a name need not be UTF-8

	Log  fs.LogQuery      `json:"log,omitzero"`
	Undo undoplan.Request `json:"undo,omitzero"`

	Aside undoplan.AsideRequest `json:"aside,omitzero"`
	Open  []uint64              `json:"open,omitempty"` // the inodes for find-open
	Saved undoplan.SavedRequest `json:"saved,omitzero"`

	Chunks     []lcfs.ChunkID `json:"chunks,omitempty"`
	Recipients []string       `json:"recipients,omitempty"`
	From       string         `json:"from,omitempty"` // a snapshot, a tag, a recipient or a machine
	To         string         `json:"to,omitempty"`

	Until  time.Time `json:"until,omitzero"`   // for key-add-until
	Rights uint8     `json:"rights,omitempty"` // likewise

	Project     ProjectRequest     `json:"project,omitzero"`
	Compression CompressionRequest `json:"compression,omitzero"`
}

// dataKey returns the key of a data directory.
func dataKey(dir string) string { return fmt.Sprintf("%016x", sha256.Sum256([]byte(dir)))[:16] }

// pointKey returns the key of a process that runs no cluster. It is no longer than that of earlier
// releases, "remote", because the path of a socket is short. Two points may have the same key.
func pointKey(point string) string { return dataKey(point)[:6] }

// listen creates the control sockets and serves them until close.
func (s *Server) listen(ctx context.Context) (*control, error) {
	key := pointKey(s.cfg.Point)
	if s.cfg.Cluster != nil {
		key = dataKey(s.cfg.DataDir)
	}
	listeners, file, err := listenSockets(fmt.Sprintf("%d-%s.sock", os.Getpid(), key))
	if len(listeners) == 0 {
		return nil, s.explainFailure(ctx, Listen, rundir.Path(), err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) { writeAnswer(w, s.state(), nil) })
	on := func(name string, do func(context.Context, Request) (any, error)) {
		mux.HandleFunc("POST /"+name, func(w http.ResponseWriter, r *http.Request) {
			var q Request
			if err := json.NewDecoder(io.LimitReader(r.Body, 16<<20)).Decode(&q); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
			result, err := do(r.Context(), q)
			writeAnswer(w, result, err)
		})
	}
	on("mount", func(ctx context.Context, q Request) (any, error) {
		return nil, s.attach(ctx, q, guessOptions(s.cfg.Show))
	})
	on("mount-as", s.attachWithOptions)
	// a command of 0.6 sends these
	on("mount-without-snapshots", s.attachWithOptions)
	on("mount-with-owners", s.attachWithOptions)
	on("mount-subdir", s.attachWithOptions)
	on("umount", s.answerUnmount)
	on("replace", func(ctx context.Context, q Request) (any, error) { return s.replace(ctx, q) })
	on("hold", func(ctx context.Context, q Request) (any, error) { return s.holdMount(ctx, q) })
	on("release", func(_ context.Context, q Request) (any, error) { return nil, s.releaseMount(q.Mount) })
	on("key-prove", s.proveKey)
	on("warm", s.warmPaths)
	on("warm-progress", s.reportWarming)
	for name, call := range calls {
		on(name, func(ctx context.Context, q Request) (any, error) {
			m, err := s.liveMountAt(q.Mount)
			if err != nil {
				return nil, err
			}
			result, err := call(ctx, m.volume, q)
			return result, m.explainRemovedTop(ctx, err)
		})
	}
	c := &control{srv: &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}, file: file,
		shelf: s.cfg.Holder.Process()}
	if err := c.keepListeners(listeners); err != nil {
		s.log.Warn("commands will not wait for a successor of this process", "err", err)
	}
	for _, l := range listeners {
		go func() { _ = c.srv.Serve(l) }()
	}
	return c, nil
}

// listenerNames are the holder's names for the control sockets.
var listenerNames = [...]string{"control-1", "control-2"}

// keepListeners gives the holder the sockets, in place of those of the previous worker. During a
// pause they accept connections and do not answer, so commands wait. When keep closes them, the
// commands look again, and find the new ones.
func (c *control) keepListeners(listeners []net.Listener) (err error) {
	for i, name := range listenerNames {
		old := c.shelf.Take(name)
		if i < len(listeners) {
			err = errors.Join(err, withDescriptor(listeners[i], func(fd int) error { return c.shelf.Keep(name, fd) }))
		} else {
			c.shelf.Drop(name)
		}
		if old == nil {
			continue
		}
		// only now: if this process dies too, commands must find the socket that the holder has
		if path := socketFile(old); path != "" && path != c.file {
			_ = os.Remove(path)
		}
		old.Close()
	}
	return err
}

// calls lists the requests about the volume behind a mount.
var calls = map[string]func(context.Context, *fs.Volume, Request) (any, error){
	"sync":     func(ctx context.Context, v *fs.Volume, _ Request) (any, error) { return nil, v.Sync(ctx) },
	"info":     func(ctx context.Context, v *fs.Volume, q Request) (any, error) { return v.Info(ctx, q.Path) },
	"safety":   func(ctx context.Context, v *fs.Volume, q Request) (any, error) { return v.Safety(ctx, q.Path) },
	"contents": func(ctx context.Context, v *fs.Volume, q Request) (any, error) { return v.Contents(ctx, q.Path) },
	"verify":   func(ctx context.Context, v *fs.Volume, q Request) (any, error) { return v.Verify(ctx, q.Chunks) },
	"log":      func(ctx context.Context, v *fs.Volume, q Request) (any, error) { return v.Log(ctx, q.Log) },
	"salvaged": func(ctx context.Context, v *fs.Volume, _ Request) (any, error) {
		if v.TopIno() != v.RootIno() {
			return nil, lcfs.Errorf("list lost+found", lcfs.Unsupported, "the mount shows only a part of the volume")
		}
		return v.Salvaged(ctx)
	},
	"salvaged-above": func(ctx context.Context, v *fs.Volume, _ Request) (any, error) { return v.Salvaged(ctx) },
	"changes": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return v.Diff(ctx, q.From, q.To, q.Path)
	},
	"history":   func(ctx context.Context, v *fs.Volume, _ Request) (any, error) { return v.History(ctx) },
	"plan-undo": func(ctx context.Context, v *fs.Volume, q Request) (any, error) { return v.PlanUndo(ctx, q.Undo) },
	"judge-aside": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return v.JudgeAside(ctx, q.Aside)
	},
	"find-open": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return v.FindOpenFiles(ctx, q.Open)
	},
	"find-saved": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return v.FindSavedVersions(ctx, q.Saved)
	},
	"name-machine": func(ctx context.Context, v *fs.Volume, _ Request) (any, error) { return v.NameMachine(ctx) },
	"damaged": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return v.Damaged(ctx, q.Path, q.Chunks)
	},
	"files-in": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return v.FilesIn(ctx, q.Path, q.Chunks)
	},
	"cache-status": func(ctx context.Context, v *fs.Volume, _ Request) (any, error) { return v.CacheStatus(ctx), nil },

	"project-list":   listProjects,
	"project-create": createProject,
	"project-set":    setProject,
	"project-delete": deleteProject,
	"compression":    setCompression,

	"snapshot-take-clean-up": func(ctx context.Context, v *fs.Volume, _ Request) (any, error) {
		return v.TakeCleanUpSnapshot(ctx)
	},
	// From is the tag
	"snapshot-take-temporary": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return v.TakeTemporarySnapshot(ctx, q.From)
	},
	"snapshot-drop-temporary": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return nil, v.DropTemporarySnapshot(ctx, q.From)
	},

	// the members who may open the volume
	"key-list":     func(ctx context.Context, v *fs.Volume, _ Request) (any, error) { return v.Slots(ctx) },
	"key-nameless": func(context.Context, *fs.Volume, Request) (any, error) { return nil, nil }, // 0.6 asks
	"key-rotate": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return nil, v.Rotate(ctx, q.Recipients...)
	},
	"key-rename": func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		return nil, v.RenameSlot(ctx, q.From, q.To) // From is the recipient, and To the label
	},
	string(ReadsAndWrites):     keyAddHandler((*fs.Volume).AddSlot),
	string(OnlyReads):          keyAddHandler((*fs.Volume).AddReader),
	string(ManagesProjects):    managerRightHandler(true),
	string(ManagesNoProjects):  managerRightHandler(false),
	string(ManagesOwnProjects): keyAddHandler((*fs.Volume).SetOwnManager),
	"key-add-until":            addKeyUntil,
}

// proveKey signs the claim of an inviter, whose machine is q.From. The claim is of no session.
func (s *Server) proveKey(_ context.Context, q Request) (any, error) {
	_, proof := s.cfg.Volume.Keys.Sign(keys.Claim{CID: s.cfg.Volume.Identity.CID, Machine: q.From})
	return proof, nil
}

func addKeyUntil(ctx context.Context, v *fs.Volume, q Request) (any, error) {
	return keyAddHandler(func(v *fs.Volume, ctx context.Context, label, recipient, member string) error {
		return v.AdmitUntil(ctx, q.Until, q.Rights, label, recipient, member)
	})(ctx, v, q)
}

func keyAddHandler(add func(v *fs.Volume, ctx context.Context, label, recipient,
	member string) error) func(context.Context,
	*fs.Volume, Request) (any, error) {
	return func(ctx context.Context, v *fs.Volume, q Request) (any, error) {
		f := strings.Fields(q.Path)
		n := len(f) - 2 // words of the label
		if n < 1 {
			return nil, lcfs.Errorf("add key", lcfs.Invalid, "want label, recipient and member key")
		}
		return nil, add(v, ctx, strings.Join(f[:n], " "), f[n], f[n+1])
	}
}

func managerRightHandler(manages bool) func(context.Context, *fs.Volume, Request) (any, error) {
	return keyAddHandler(func(v *fs.Volume, ctx context.Context, label, recipient, member string) error {
		return v.SetManager(ctx, manages, label, recipient, member)
	})
}

func (c *control) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, name := range listenerNames {
		c.shelf.Drop(name)
	}
	// Finish the answers in progress, including that to umount. The rest ends with the process.
	_ = c.srv.Shutdown(ctx)
	_ = os.Remove(c.file)
}

// reply is the body of an answer.
type reply struct {
	Error  string          `json:"error,omitempty"`
	Kind   lcfs.Kind       `json:"kind,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
}

func writeAnswer(w http.ResponseWriter, result any, err error) {
	if plan, ok := result.(*undoplan.Plan); ok && err == nil {
		out := bufio.NewWriter(w)
		out.WriteString(`{"result":`)
		undoplan.WriteJSON(out, plan)
		out.WriteString("}\n")
		_ = out.Flush() // fails only if the caller has gone
		return
	}
	var r reply
	if err != nil {
		r.Error, r.Kind = err.Error(), lcfs.KindOf(err)
		if u, ok := result.(Unmounted); ok {
			r.Result, _ = json.Marshal(u) // it has only strings and numbers
		}
	} else if r.Result, err = json.Marshal(result); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_ = json.NewEncoder(w).Encode(r) // fails only if the caller has gone
}

func (s *Server) state() State {
	masters := s.Masters()
	s.mu.Lock()
	defer s.mu.Unlock()
	is := State{Ending: s.life.ending, Given: s.cfg.Given, IdentityDir: s.cfg.IdentityDir, Masters: masters,
		Lineage: s.lineage, PID: os.Getpid(), HolderPID: s.cfg.Holder.HolderPID(), Version: s.cfg.Version,
		KeepsKey: true, Common: &s.cfg.Common, Subdirs: map[string]string{}}
	if s.cfg.Cluster != nil {
		is.DataDir, is.IsCopy = s.cfg.DataDir, s.cfg.DiscardCopy != nil
	}
	for n, m := range s.mounts {
		if s.life.mounts[n] == shown {
			is.Mounts, is.Devices = append(is.Mounts, m.point), append(is.Devices, m.kernel.Device())
			is.Volume = m.volume.ID().String()
			is.Subdirs[m.kernel.Device()] = m.how.Subdir
			if m.volume.OnlyReads() {
				is.ReadOnly = append(is.ReadOnly, m.kernel.Device())
			}
			if !m.volume.ShowsSnapshots() {
				is.NoSnapshots = append(is.NoSnapshots, m.kernel.Device())
			}
		}
	}
	return is
}
