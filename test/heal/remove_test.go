package heal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
	"lcfs/test/cluster"
)

// TestRemove shuts out a chunkserver that has been stolen and runs on: the masters refuse it, its
// chunks are copied from others, and files are whole.
func TestRemove(t *testing.T) {
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 3, Replicas: 2})
	for i := range 4 {
		w.Must(w.Write(fmt.Sprint(i), 2<<20, 0, nil))
	}
	w.Whole()
	out, err := w.Command("server", "remove", "chunkserver-1", "--json").Output()
	var said struct {
		Name, Role   string
		Chunks, Lost int
	}
	if err = errors.Join(err, json.Unmarshal(out, &said)); err != nil || said.Name != "chunkserver-1" ||
		said.Role != "chunkserver" || said.Lost != 0 {
		t.Fatalf("it says %s, %v", out, err)
	}
	w.Whole()
	cluster.Wait(t, "the server to hear that it is out", func() error {
		log, err := os.ReadFile(filepath.Join(w.Dir, "log", "chunkserver-1.log"))
		if err == nil && !bytes.Contains(log, []byte("has left the cluster for good")) {
			err = errors.New("its log does not say so")
		}
		return err
	})
	if out, err := w.Command("server", "remove", "chunkserver-1").CombinedOutput(); err == nil ||
		!bytes.Contains(out, []byte("is out already")) {
		t.Errorf("once more: %s, %v", out, err)
	}
	w.ReadAll()
}

// TestRemoveClient shuts out a client that has what it needs to read a chunk, and keeps it: the
// chunkservers refuse it within seconds, those that have just started too. Mounts go on.
func TestRemoveClient(t *testing.T) {
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(name string) {
		t.Helper()
		must(os.WriteFile(filepath.Join(c.Mounts[0], name), bytes.Repeat([]byte(name), 100_000), 0o644))
		must(c.Command("sync", c.Mounts[0]).Run())
	}
	write("before")

	out, err := c.Command("token", "create", "--role", "client").Output()
	must(err)
	token, err := pki.ParseToken(string(bytes.TrimSpace(out)))
	must(err)
	identity, joined, err := client.Network{}.Enrol(t.Context(), token, lcfs.RoleClient, "", "", "")
	must(err)
	lost := client.NewData(client.Config{CID: identity.CID})
	defer lost.Close()
	files, err := filepath.Glob(filepath.Join(c.Dir, "data", "chunkserver-1", "chunks", "*", "*.chunk"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	chunk, err := lcfs.ParseChunkID(strings.TrimSuffix(filepath.Base(files[0]), ".chunk"))
	must(err)
	key, err := keys.NewIdentity()
	must(err)
	c.MustRun(t, "key", "add", "--mount", c.Mounts[0], key.Recipient(), key.MemberKey())
	row := provideTickets(t, identity, key, joined.Masters[0], chunk, lost)
	read := func() error {
		return lost.Read(t.Context(), row, 0, make([]byte, lcfs.ChunkHeaderSize), func([]byte) error { return nil })
	}
	must(read())

	c.MustRun(t, "server", "remove", identity.ID)
	refused := func() error {
		if err := read(); lcfs.KindOf(err) != lcfs.Unauthenticated {
			return fmt.Errorf("reading gives %v", err)
		}
		return nil
	}
	cluster.Wait(t, "the chunkserver to refuse it", refused)
	c.Kill(t, "chunkserver-1")
	c.Up(t)
	cluster.Wait(t, "the chunkserver to refuse it after a restart", refused)
	write("after")
}

// provideTickets opens a session and has data take its tickets. It gives the row of the chunk, with
// the capability to read it.
func provideTickets(t *testing.T, identity *pki.Identity, key *keys.Identity, master string, chunk lcfs.ChunkID,
	data *client.Data) (row *wire.ChunkRow) {
	t.Helper()
	conn, err := client.Network{}.DialMaster(master, identity)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	s, err := wire.NewSessionClient(conn).Stream(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	sid := lcfs.NewSessionID()
	hello := &wire.Hello{Sid: sid[:], Build: version.Current()}
	hello.Member, hello.Proof = key.Sign(keys.Claim{CID: identity.CID, Session: sid, Machine: identity.ID})
	err = errors.Join(s.Send(&wire.Up{Id: 1, Body: &wire.Up_Hello{Hello: hello}}),
		s.Send(&wire.Up{Id: 2, Body: &wire.Up_Get{Get: &wire.Get{Chunks: []uint64{uint64(chunk)}}}}))
	for told := false; err == nil && (row == nil || !told); {
		var d *wire.Down
		d, err = s.Recv()
		if servers := d.GetServers(); servers != nil {
			data.SetServers(servers)
			told = true
		}
		if rows := d.GetRows(); rows != nil {
			row = rows.Chunks[0]
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return row
}
