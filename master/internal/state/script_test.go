package state

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lcfs/master/internal/consensus"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
)

var update = flag.Bool("update", false, "write the expected output of the scripts anew")

// TestScripts runs testdata/*.txt. A script is a list of commands, each with the result and the
// changed rows behind "----": "+" new, "~" changed, "-" gone. Read scripter.command and
// scripter.row for the words. Lines that begin with # are comments.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := runScript(t, string(text))
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != string(text) {
				t.Errorf("%s: %s", file, firstDifference(string(text), got))
			}
		})
	}
}

func firstDifference(want, got string) string {
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	for i := range w {
		if i >= len(g) || w[i] != g[i] {
			return fmt.Sprintf("line %d:\nwant %s\n got %s", i+1, w[i], strings.Join(g[min(i, len(g)):min(i+8, len(g))],
				"\n     "))
		}
	}
	return "more output than expected"
}

func runScript(t *testing.T, text string) string {
	s := &scripter{t: t, m: openTest(t, t.TempDir()), seq: map[string]uint64{}, answers: strings.Contains(text, "seq=")}
	defer s.m.Close()
	var out strings.Builder
	for block := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
		input, _, _ := strings.Cut(block, "\n----")
		out.WriteString(input)
		lines := slices.DeleteFunc(strings.Split(input, "\n"), func(l string) bool { return strings.HasPrefix(l, "#") })
		if len(lines) > 0 {
			out.WriteString("\n----\n" + s.run(lines))
		} else {
			out.WriteString("\n")
		}
		out.WriteString("\n")
	}
	return strings.TrimSuffix(out.String(), "\n")
}

type scripter struct {
	t     *testing.T
	m     *Machine
	index uint64
	now   int64
	seq   map[string]uint64 // last used, by session

	answers bool // show the rows of sessions and their answers too
}

// run applies one command and tells what it did.
func (s *scripter) run(lines []string) string {
	before := describeRows(s.m)
	r := s.apply(s.parseCommand(strings.Fields(lines[0]), lines[1:]))
	after := describeRows(s.m)
	out := describeResult(r) + "\n"
	keys := slices.Collect(maps.Keys(after))
	for k := range before {
		if _, ok := after[k]; !ok {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	for _, k := range keys {
		if tab := table(k[0]); !s.answers && (tab == tSession || tab == tResult) {
			continue
		}
		switch b, a := before[k], after[k]; {
		case a == b:
		case b == "":
			out += "+ " + a + "\n"
		case a == "":
			out += "- " + b + "\n"
		default:
			out += "~ " + a + "\n"
		}
	}
	return out
}

func (s *scripter) apply(cmd Command) *Result {
	s.index++
	s.now += 1000
	return applyTo(s.t, s.m, s.index, s.now, cmd)
}

func applyTo(t testing.TB, m *Machine, index uint64, now int64, cmd Command) *Result {
	t.Helper()
	b, err := Encode(now, cmd)
	if err != nil {
		t.Fatal(err)
	}
	return m.Apply([]consensus.Entry{{Index: index, Data: b}})[0].(*Result)
}

func describeResult(r *Result) string {
	out := "ok"
	if r.Kind != 0 {
		out = r.Err().Error()
	} else if r.Chunk != 0 {
		out += " " + chunkName(r.Chunk)
	}
	if len(r.Inodes) > 0 {
		out += fmt.Sprint(" inodes=", r.Inodes)
	}
	if r.Length > 0 {
		out += fmt.Sprint(" length=", r.Length)
	}
	if r.First > 0 || r.Count > 0 {
		out += fmt.Sprintf(" first=%d count=%d", r.First, r.Count)
	}
	if r.More {
		out += " more"
	}
	return out
}

func chunkName(id lcfs.ChunkID) string { return fmt.Sprint("c", uint64(id)&(1<<48-1)) }

const inc = 7 // incarnation in tests

func chunkNamed(name string) lcfs.ChunkID { return inc<<48 | lcfs.ChunkID(atoi(name[1:])) }

func atoi(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

// parseCommand reads the first line of a block, and for a commit the others.
func (s *scripter) parseCommand(f, rest []string) Command {
	opt := parseOptions(f)
	num := func(name string) uint64 {
		if opt[name] == "" {
			return 0
		}
		return atoi(opt[name])
	}
	switch f[0] {
	case "init":
		return &Init{Cluster{CID: lcfs.ClusterID{1}, Incarnation: inc, Secrets: []byte("sealed"),
			Settings: Settings{Replicas: uint8(num("replicas")), MinReplicas: uint8(num("least"))}}}
	case "set":
		return &PutSettings{Settings{Replicas: uint8(num("replicas")), MinReplicas: uint8(num("least")),
			EraseAfter: int64(num("grace"))}}
	case "token":
		role, _ := lcfs.ParseRole(opt["role"])
		return &CreateToken{Token{Hash: [32]byte{f[1][0]}, Role: role, Expiry: s.now + int64(num("for"))}}
	case "enrol":
		role, _ := lcfs.ParseRole(opt["role"])
		return &Enrol{Token: [32]byte{opt["token"][0]}, Server: Server{ID: lcfs.ServerID(f[1]), Role: role}}
	case "server":
		state := map[string]ServerState{"alive": ServerAlive, "dead": ServerDead, "left": ServerLeft}[f[2]]
		return &PutServer{Server{ID: lcfs.ServerID(f[1]), Role: lcfs.RoleChunkserver, State: state, Boot: num("boot")}}
	case "begin":
		return &BeginSession{Session{SID: sidOf(f[1]), Client: "ada", Host: "h", MountPoint: "/m"}}
	case "end":
		return &EndSession{sidOf(f[1])}
	case "sleep":
		return &PutSleepNote{sidOf(f[1]), []byte(opt["has"])}
	case "visit":
		return &LastMount{MemberKey: [32]byte{f[1][0]}, Client: "client-1", Host: "h", MountPoint: opt["mount"],
			At: int64(num("at"))}
	case "version":
		return &RaiseClusterVersion{ClusterVersion(atoi(f[1]))}
	case "restored":
		return &BeginIncarnation{Incarnation: inc + uint16(num("by")), Term: num("term")}
	case "free":
		return &FreeOrphan{lcfs.Ino(atoi(f[1]))}
	case "close":
		return &CloseChunk{chunkNamed(f[1])}
	case "final":
		return &ReportReplica{chunkNamed(f[1]), lcfs.ServerID(f[2]), s.epoch(f[1], f[2]) - lcfs.Epoch(num("late")),
			uint32(num("length")), rootOf(num("root"))}
	case "erased":
		return &ConfirmErase{chunkNamed(f[1]), lcfs.ServerID(f[2]), s.epoch(f[1], f[2]) - lcfs.Epoch(num("late"))}
	case "place":
		return &AddReplica{chunkNamed(f[1]), lcfs.ServerID(f[2])}
	case "stale":
		return &MarkStale{chunkNamed(f[1]), lcfs.ServerID(f[2]), s.epoch(f[1], f[2])}
	case "trim":
		return &EraseReplica{chunkNamed(f[1]), lcfs.ServerID(f[2]), s.epoch(f[1], f[2]), serverIDs(opt["proven"])}
	case "expire":
		return s.parseExpire(f, num("late"))
	case "sweep":
		return &Sweep{}
	case "snapshot":
		return s.parseSnapshotCommand(f)
	case "shard", "spare", "adopt":
		return s.shardCommand(f, opt, num)
	}
	return s.parseSessionCommand(f, rest, opt)
}

func parseOptions(f []string) map[string]string {
	opt := map[string]string{}
	for _, w := range f {
		if k, v, ok := strings.Cut(w, "="); ok {
			opt[k] = v
		}
	}
	return opt
}

func sidOf(name string) lcfs.SessionID { return lcfs.SessionID{name[0]} }
func rootOf(n uint64) lcfs.Hash        { return lcfs.Hash{byte(n)} }

func serverIDs(list string) (ids []lcfs.ServerID) {
	for s := range strings.SplitSeq(list, ",") {
		ids = append(ids, lcfs.ServerID(s))
	}
	return ids
}

func (s *scripter) epoch(chunk, server string) (e lcfs.Epoch) {
	s.m.View(func(v *View) {
		if c, ok := v.Chunk(chunkNamed(chunk)); ok && c.Replica(lcfs.ServerID(server)) != nil {
			e = c.Replica(lcfs.ServerID(server)).Epoch
		}
	})
	return e
}

// parseSessionCommand reads a session's command: "SESSION WORD …", with the next seq, everything
// before it acknowledged, and a hash of the text, unless seq=, acked= or hash= say otherwise.
func (s *scripter) parseSessionCommand(f, rest []string, opt map[string]string) Command {
	s.seq[f[0]]++
	k := &SessionCommand{SID: sidOf(f[0]), Seq: s.seq[f[0]], Acked: s.seq[f[0]] - 1}
	if opt["seq"] != "" {
		k.Seq, k.Acked = atoi(opt["seq"]), 0
		s.seq[f[0]] = max(k.Seq, s.seq[f[0]]-1)
	}
	if opt["acked"] != "" {
		k.Acked = atoi(opt["acked"])
	}
	copy(k.Hash[:], opt["hash"]+"-")
	if opt["held"] != "" {
		k.Held = []lcfs.Ino{lcfs.Ino(atoi(opt["held"]))}
	}
	switch f[1] {
	case "range":
		k.Body = &NewRange{uint32(atoi(f[2]))}
	case "keyring":
		k.Body = &PutKeyring{Keyring{atoi(f[2]), []byte("ring")}}
	case "open":
		k.Body = &OpenChunk{Suite: 1, Salt: lcfs.Salt{5}, Servers: serverIDs(f[2])}
	case "close":
		k.Body = &CloseChunk{chunkNamed(f[2])}
	case "leave":
		k.Body = &EndSession{}
	case "commit":
		c := &meta.Commit{}
		for _, line := range rest {
			s.addRowToCommit(c, strings.Fields(line))
		}
		k.Body = &Commit{Rows: c.Append(nil), After: atoi(cmp.Or(opt["after"], "0"))}
	case "project", "change", "delete", "reserve":
		k.Body = projectCommand(f, opt)
	case "rubbish":
		k.Body = &Commit{Rows: []byte{1, 2, 3}}
	default:
		s.t.Fatalf("unknown command %q", f)
	}
	return k
}

// addRowToCommit adds a line of a script to a commit. Inodes are as fidOf and names as nameOf make
// them.
func (s *scripter) addRowToCommit(c *meta.Commit, f []string) {
	opt := parseOptions(f)
	ino := func(i int) lcfs.Ino { return lcfs.Ino(atoi(f[i])) }
	switch f[0] {
	case "file", "dir", "link": // INO vN [in=PARENT] [project=NUMBER]
		n := inodeOf(ino(1), map[string]uint32{"file": meta.TypeFile, "dir": meta.TypeDir,
			"link": meta.TypeSymlink}[f[0]])
		n.V = atoi(f[2][1:])
		if opt["in"] != "" {
			n.Parent = lcfs.Ino(atoi(opt["in"]))
			n.ParentFID = fidOf(n.Parent)
		}
		if opt["project"] != "" {
			n.Quota = lcfs.Ino(atoi(opt["project"]))
		}
		if opt["auth"] == "none" {
			n.Auth = nil
		}
		c.Inodes = append(c.Inodes, n)
	case "name", "unname": // PARENT/NAME INO file|dir
		dir, name, _ := strings.Cut(f[1], "/")
		d := dentryOf(lcfs.Ino(atoi(dir)), name, ino(2), map[string]uint32{"file": meta.TypeFile,
			"dir": meta.TypeDir}[f[3]])
		if f[0] == "name" {
			c.Dentries = append(c.Dentries, d)
		} else {
			c.Removed = append(c.Removed, d)
		}
	case "put": // INO OFF+LEN CHUNK@OFF
		off, length, _ := strings.Cut(f[2], "+")
		chunk, at, _ := strings.Cut(f[3], "@")
		n := uint32(atoi(length))
		c.Extents = append(c.Extents, meta.FileExtent{Ino: ino(1), Extent: meta.Extent{Off: int64(atoi(off)), Len: n,
			Chunk: chunkNamed(chunk), Block: uint32(atoi(at)), Sealed: n}})
	case "cut": // INO OFF
		c.Cut = append(c.Cut, meta.ExtentKey{Ino: ino(1), Off: int64(atoi(f[2]))})
	case "window": // INO INDEX
		c.Windows = append(c.Windows, meta.Window{Ino: ino(1), Index: uint32(atoi(f[2])), V: 1, Auth: []byte("w")})
	case "attr": // INO NAME
		c.Xattrs = append(c.Xattrs, meta.Xattr{Ino: ino(1), Name: []byte(f[2]), Value: []byte("value")})
	case "unattr":
		c.Unset = append(c.Unset, meta.Xattr{Ino: ino(1), Name: []byte(f[2])})
	case "grow":
		c.Chunks = append(c.Chunks, s.parseChunkCommit(f, opt))
	default:
		s.t.Fatalf("unknown row %q", f)
	}
}

// parseChunkCommit reads "grow CHUNK OLD..NEW root=N [redo=OFF+LEN] [synced=LEN syncedroot=N
// by=SERVERS]".
func (s *scripter) parseChunkCommit(f []string, opt map[string]string) meta.ChunkCommit {
	from, to, _ := strings.Cut(f[2], "..")
	k := meta.ChunkCommit{Chunk: chunkNamed(f[1]), Old: uint32(atoi(from)), Length: uint32(atoi(to)),
		Root: rootOf(atoi(opt["root"]))}
	if off, length, ok := strings.Cut(opt["redo"], "+"); ok {
		k.RedoOff, k.Redo = uint32(atoi(off)), make([]byte, atoi(length))
		for i := range k.Redo {
			k.Redo[i] = byte(k.RedoOff + uint32(i))
		}
	}
	if opt["synced"] != "" {
		k.Synced, k.SyncedRoot = uint32(atoi(opt["synced"])), rootOf(atoi(opt["syncedroot"]))
		for _, id := range serverIDs(opt["by"]) {
			r := pki.Receipt{Server: id, Epoch: s.epoch(f[1], string(id))}
			k.Receipts = append(k.Receipts, r.Append(nil))
		}
	}
	return k
}
