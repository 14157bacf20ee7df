package servercmd

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// A machine joins again after its client was shut out. The masters then refuse the status to its
// chunkserver, so the command has to ask with the new client.
func TestAwaitServersWithNewClient(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m, started := master.Default(), make(chan error, 2)
	m.Dir, m.Listen, m.Gossip, m.HTTP = filepath.Join(dir, "m"), "127.0.0.1:0", "", ""
	must(master.Init(ctx, m))
	running.Go(func() { started <- master.Run(ctx, m, func(*master.Master) { started <- nil }) })
	must(<-started)
	operator := target.MasterIn(nil, m.Dir)
	newToken := func() pki.Token {
		text, err := operator.CreateToken(ctx, lcfs.RoleMachine, time.Hour, 1)
		must(err)
		token, err := pki.ParseToken(text)
		must(err)
		token.Seat = pki.NewTokenSecret()
		return token
	}

	p := &machinePlan{cmd: &cobra.Command{}, stateDir: filepath.Join(dir, "state"), chunks: chunkserver.Default(),
		roles: map[lcfs.Role]bool{lcfs.RoleChunkserver: true, lcfs.RoleClient: true}}
	token, c := newToken(), &p.chunks
	c.Disks, c.Seat = []string{filepath.Join(dir, "c")}, token.Seat
	c.Listen, c.Gossip, c.HTTP, c.Log = "127.0.0.1:0", "", "", nil
	must(chunkserver.Join(ctx, *c, token.String()))
	first, err := membership.Join(ctx, p.stateDir, "", token)
	must(err)
	running.Go(func() { _ = chunkserver.Run(ctx, *c, nil) }) // awaitServers notices a failure
	must(operator.CallAnyMaster(ctx, func(ctx context.Context, c wire.AdminClient) error {
		_, err := c.Remove(ctx, &wire.RemoveRequest{Name: first.Identity.ID})
		return err
	}))

	token = newToken()
	_, err = membership.Join(ctx, p.stateDir, "", token)
	must(err)
	_, err = p.awaitServers(ctx, token)
	must(err)
}

// A chunkserver with old disks gets the token's masters, and restarts only if they are new to it.
func TestJoinAddsMasters(t *testing.T) {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	if err != nil {
		t.Fatal(err)
	}
	p := &machinePlan{chunks: chunkserver.Default()}
	p.chunks.Disks = []string{t.TempDir()}
	identity, err := ca.NewIdentity(lcfs.RoleChunkserver, "chunkserver-1", time.Now())
	if err == nil {
		err = chunkserver.Setup(p.chunks, identity, []string{"old:9400"})
	}
	for range 2 {
		err = errors.Join(err, p.setUpMasters([]string{"new:9400"}))
	}
	known, _ := chunkserver.KnownMasters(p.chunks.Disks[0])
	if err != nil || !slices.Equal(known, []string{"new:9400", "old:9400"}) || len(p.settings) != 1 {
		t.Errorf("the disk names %q, with the settings %v: %v", known, p.settings, err)
	}
}
