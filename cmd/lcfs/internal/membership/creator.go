package membership

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// RecoveryPath returns the path of the recovery copy that SaveKeys makes of a protected key.
func (m *Membership) RecoveryPath() string { return filepath.Join(m.Dir, "lcfs-recovery.txt") }

// OpenUnfinishedKey opens a key that has no volume yet. It asks for the passphrase unless it gets
// the right one. SaveKeys then locks the key with that passphrase.
func (m *Membership) OpenUnfinishedKey(ctx context.Context, passphrase string) (*keys.Identity, error) {
	p := Passphrase{last: passphrase}
	key, err := p.OpenKey(ctx, m.KeyPath())
	if err == nil && m.Keys.IsProtected() {
		m.passphrase = p.last
	}
	return key, err
}

// saveProtected saves a key under m.passphrase. A complete key gets its recovery copy first, so
// that no interruption leaves a complete key without one.
func (m *Membership) saveProtected(key *keys.Identity) error {
	f, err := keys.NewFile(key, m.passphrase)
	debug.FreeOSMemory() // scrypt has taken 256 MiB
	if err != nil {
		return err
	}
	if key.HasRoot() && key.Volume != (lcfs.VolumeID{}) {
		if err := m.saveRecoveryCopy(key, f); err != nil {
			return fmt.Errorf("write the recovery copy: %w", err)
		}
	}
	return f.Save(m.KeyPath())
}

func (m *Membership) saveRecoveryCopy(key *keys.Identity, f *keys.File) error {
	text, err := keys.Recovery(key, m.passphrase)
	debug.FreeOSMemory()
	if err != nil {
		return err
	}
	complete := *m
	complete.Keys = f
	return disk.Replace(m.RecoveryPath(), []byte(strings.TrimSpace(complete.RecoveryNote(time.Now())+text)+"\n"))
}
