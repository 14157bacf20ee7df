package chunkserver

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

const mastersFile = "masters" // one address on each line

// FindIdentityDisk returns the one of a chunkserver's disks that has its newest certificate. If no
// disk has one, it returns the disk on which pki.Load best shows why.
func FindIdentityDisk(disks []string) string {
	var found, damaged, bare string
	var newest *pki.Identity
	for _, dir := range disks {
		identity, err := pki.Load(dir)
		switch {
		case err != nil && lcfs.KindOf(err) != lcfs.NotFound:
			damaged = cmp.Or(damaged, dir)
		case !Exists(dir):
		case err != nil: // a further disk of 0.5
			bare = cmp.Or(bare, dir)
		case newest == nil || isRenewalOf(identity, newest):
			found, newest = dir, identity
		}
	}
	return cmp.Or(slices.Concat([]string{found, damaged, bare}, disks)...)
}

func isRenewalOf(next, old *pki.Identity) bool {
	issued := func(i *pki.Identity) time.Time { return i.Cert.Leaf.NotAfter.Add(-i.Life()) }
	return ownerOf(next) == ownerOf(old) && issued(next).After(issued(old))
}

func ownerOf(identity *pki.Identity) store.Owner {
	return store.Owner{CID: identity.CID, Server: lcfs.ServerID(identity.ID)}
}

func hasIdentityOf(dir string, owner store.Owner) bool {
	identity, err := pki.Load(dir)
	return err == nil && ownerOf(identity) == owner
}

// loadIdentity returns the newest identity on a chunkserver's disks.
func loadIdentity(disks []string) (*pki.Identity, error) {
	dir := FindIdentityDisk(disks)
	identity, err := pki.Load(dir)
	if err == nil && identity.Role != lcfs.RoleChunkserver {
		return nil, lcfs.Errorf("start chunkserver", lcfs.Exist, "%s belongs to a %s", dir, identity.Role)
	}
	return identity, err
}

// RefuseMixedDisks refuses disks that belong to several servers. Kind Exist.
func RefuseMixedDisks(disks []string) error {
	identity, err := loadIdentity(disks)
	if err != nil {
		return nil //nolint:nilerr // no server's identity is there
	}
	for _, dir := range disks {
		_, err := store.Check(dir, ownerOf(identity))
		isOfOther := lcfs.KindOf(err) == lcfs.Exist && Exists(dir)
		if isOfOther && !hasIdentityOf(dir, ownerOf(identity)) {
			return err
		}
	}
	return nil
}

// Ended reports whether disk holds a chunkserver's identity with an expired certificate. That
// server must Join again, and keeps its replicas.
func Ended(disk string) bool {
	identity, err := pki.Load(disk)
	return err == nil && identity.Usable(time.Now()) != nil
}

// identityOnDisks keeps the identity of a running server on all its disks.
type identityOnDisks struct{ store *store.Store }

// Load implements client.IdentityKeeper.
func (k identityOnDisks) Load() (*pki.Identity, error) {
	working := k.store.ListWorkingDisks()
	if len(working) == 0 {
		return nil, lcfs.Errorf("load identity", lcfs.IO, "no disk works")
	}
	return loadIdentity(working)
}

// Save implements client.IdentityKeeper.
func (k identityOnDisks) Save(identity *pki.Identity) error {
	b, err := identity.Encode()
	if err != nil {
		return err
	}
	return k.store.SaveNote(pki.IdentityFile, b)
}

// saveIdentity writes the identity and the masters' addresses to a disk on which no server runs.
func saveIdentity(dir string, identity *pki.Identity, masters []string) error {
	if err := disk.MkdirAll(dir); err != nil {
		return lcfs.E("set up disk", lcfs.KindOf(err), err)
	}
	if err := identity.Save(dir); err != nil {
		return err
	}
	if err := disk.Replace(filepath.Join(dir, mastersFile), formatMasters(masters)); err != nil {
		return lcfs.E("write masters", lcfs.KindOf(err), err)
	}
	return nil
}

func formatMasters(masters []string) []byte { return []byte(strings.Join(masters, "\n") + "\n") }

// KnownMasters returns the addresses of the masters, as the chunkserver with the disk dir has last
// heard them.
func KnownMasters(dir string) ([]string, error) {
	b, err := os.ReadFile(filepath.Join(dir, mastersFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, lcfs.E("read masters", lcfs.KindOf(err), err)
	}
	return slices.DeleteFunc(strings.Fields(string(b)), isGarbled), nil
}

// AddMasters adds addresses to those at which the chunkserver with these disks looks for masters
// from its next start on. It reports whether any address was new.
func AddMasters(disks, masters []string) (isChanged bool, err error) {
	known := gatherMasters(disks)
	added := slices.DeleteFunc(slices.Clone(masters), func(addr string) bool { return slices.Contains(known, addr) })
	if len(added) == 0 {
		return false, nil
	}
	file := filepath.Join(FindIdentityDisk(disks), mastersFile)
	if err := disk.Replace(file, formatMasters(append(added, known...))); err != nil {
		return false, lcfs.E("write masters", lcfs.KindOf(err), err)
	}
	return true, nil
}

// isGarbled reports whether a stored address has rotted. The requests to the other masters would
// name such an address, and fail.
func isGarbled(addr string) bool {
	return strings.ContainsFunc(addr, func(r rune) bool { return r < ' ' || r > '~' })
}

// gatherMasters returns the addresses that any of the disks names: a disk that was away may have
// old ones.
func gatherMasters(disks []string) (all []string) {
	for _, dir := range disks {
		known, _ := KnownMasters(dir) // the control loop reports if no disk names a master
		for _, addr := range known {
			if !slices.Contains(all, addr) {
				all = append(all, addr)
			}
		}
	}
	return all
}
