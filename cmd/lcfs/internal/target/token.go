package target

import (
	"context"
	"fmt"
	"io"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// CreateToken gets a token through the control socket of a master on this machine. The error has
// kind NotFound if no master runs here.
func (a *Master) CreateToken(ctx context.Context, role lcfs.Role, ttl time.Duration, uses uint32) (string, error) {
	return a.CreateTokenIn(ctx, "", role, ttl, uses)
}

// CreateTokenIn is CreateToken for the volume with a name, or for the first one.
func (a *Master) CreateTokenIn(ctx context.Context, volume string, role lcfs.Role, ttl time.Duration,
	uses uint32) (string, error) {
	const what = "make a token"
	c, done, err := a.DialLocal()
	if err != nil {
		return "", err
	}
	defer done()
	ctx, cancel := cli.WithPatience(ctx)
	defer cancel()
	reply, err := c.CreateToken(ctx, &wire.CreateTokenRequest{Role: uint32(role), Ttl: int64(ttl), Uses: uses,
		Volume: volume})
	return reply.GetToken(), cli.Fail(what, wire.FromStatus(err), "")
}

// PrintToken prints a new token alone, or with its details as JSON.
func PrintToken(w io.Writer, token, volume string, uses uint32, asJSON bool) error {
	if !asJSON {
		_, err := fmt.Fprintln(w, token)
		return err
	}
	t, err := pki.ParseToken(token)
	if err != nil {
		return cli.Fail("make a token", err, "")
	}
	details := map[string]any{"token": token, "id": pki.TokenID(t.Hash()), "role": t.Role.String(), "uses": uses,
		"expires": t.Expiry}
	if volume != "" {
		details["volume"] = volume
	}
	return cli.PrintJSON(w, details)
}
