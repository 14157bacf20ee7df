package master

import (
	"context"
	"net"
	"time"

	"lcfs/master/internal/datadir"
	"lcfs/master/internal/secrets"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ownaddr"
	"lcfs/pkg/pki"
)

// Exists reports whether dir holds a master's data. The leftovers of an interrupted Init or Join do
// not count, so both can be repeated.
func Exists(dir string) bool { return datadir.Exists(dir) }

// Init creates the first master of a new cluster in an empty directory, and makes the directory if
// it is missing. The cluster exists once the master runs. Kinds: Exist if the directory is not
// empty, Busy, Invalid.
func Init(ctx context.Context, c Config) error {
	const op = "init master"
	if err := c.Validate(); err != nil {
		return err
	}
	if c.ID == "" {
		return lcfs.Errorf(op, lcfs.Invalid, "no id")
	}
	d, err := datadir.Create(c.Dir)
	if err != nil {
		return err
	}
	defer d.Close()
	s, err := secrets.New(lcfs.NewClusterID())
	if err != nil {
		return err
	}
	identity, err := s.CA.WithLife(c.CertificateLife).NewIdentity(lcfs.RoleMaster, string(c.ID), time.Now())
	if err != nil {
		return err
	}
	key := secrets.NewKey()
	if err := d.Write(datadir.GenesisFile, s.Seal(key)); err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	return d.Finish(identity, key, nil)
}

// Join creates a further master of an existing cluster in an empty directory, with a master's
// token. The master takes part once it runs. Kinds: Exist, Busy, Invalid; Unauthenticated if the
// token is refused; Unavailable if no master answers.
func Join(ctx context.Context, c Config, token string) error {
	if err := c.Validate(); err != nil {
		return err
	}
	t, err := pki.ParseToken(token)
	if err != nil {
		return err
	}
	t.Seat = c.Seat
	addr, err := c.advertisedAddr(c.Listen)
	if err != nil {
		return err
	}
	d, err := datadir.Create(c.Dir)
	if err != nil {
		return err
	}
	defer d.Close()
	identity, reply, err := c.Network.Enrol(ctx, t, lcfs.RoleMaster, string(c.ID), addr, "")
	if err != nil {
		d.Undo()
		return err
	}
	if len(reply.Secrets) != len(secrets.Key{}) {
		return lcfs.Errorf("join cluster", lcfs.Corrupt, "the answer has no masters' key")
	}
	return d.Finish(identity, secrets.Key(reply.Secrets), reply.Masters)
}

// advertisedAddr returns the address under which other machines reach a listener on got: Advertise
// if that is set, else got with a real host.
func (c Config) advertisedAddr(got string) (string, error) {
	if c.Advertise != "" {
		return c.Advertise, nil
	}
	return replaceUnspecifiedHost(got)
}

// replaceUnspecifiedHost replaces an unspecified host by this machine's address.
func replaceUnspecifiedHost(addr string) (string, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", lcfs.E("find own address", lcfs.Invalid, err)
	}
	if !listensEverywhere(addr) {
		return addr, nil
	}
	return net.JoinHostPort(ownaddr.Default(), port), nil
}
