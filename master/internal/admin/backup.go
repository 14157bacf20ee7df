package admin

import (
	"bytes"
	"context"
	"io"
	"time"

	"google.golang.org/grpc"

	"lcfs/master/internal/local"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// A backup is an age file (keys.EncryptBackup). It holds backupMagic, a version byte, the masters'
// key and a snapshot of the state.
const (
	backupMagic   = "LCFSBKUP"
	backupVersion = 1
	backupPart    = 256 << 10 // bytes of one message
)

type partSender struct {
	grpc.ServerStreamingServer[wire.BackupPart]
}

func (s partSender) Write(p []byte) (int, error) { return len(p), s.Send(&wire.BackupPart{Data: p}) }

// Backup is WriteBackup for the operator: it also records the time for the metrics.
func Backup(self *local.Master, w io.Writer) error {
	err := WriteBackup(self, w)
	if err == nil {
		self.BackedUp.Store(time.Now().Unix())
	}
	return err
}

// WriteBackup writes a backup of a master's state, encrypted for the volume's owner. Kind NotFound
// if there is no volume yet.
func WriteBackup(self *local.Master, w io.Writer) error {
	const op = "back up"
	k, err := readKeyring(self)
	if err != nil {
		return err
	}
	out, err := k.EncryptBackup(w)
	if err != nil {
		return err
	}
	snapshot, err := self.CaptureState(context.Background())
	if err != nil {
		return err
	}
	defer snapshot.Release()
	if _, err := out.Write(append(append([]byte(backupMagic), backupVersion), self.Dir.Key[:]...)); err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	if err := snapshot.Stream(out); err != nil {
		return err
	}
	if err := out.Close(); err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	return nil
}

// readKeyring returns the keyring in a master's state. Kind NotFound if there is no volume yet.
func readKeyring(self *local.Master) (*keys.Keyring, error) {
	var ring state.Keyring
	var formatted bool
	self.State.View(func(v *state.View) { ring, formatted = v.Keyring() })
	if !formatted {
		return nil, lcfs.Errorf("back up", lcfs.NotFound, "there is no volume yet").WithRemedy("the first mount makes it")
	}
	return keys.ParseKeyring(ring.Data)
}

// OpenBackup decrypts a backup. It returns the masters' key and a reader of the state's snapshot.
// Kinds: Unauthenticated if the backup is not for owner, Corrupt, VersionMismatch.
func OpenBackup(owner *keys.Identity, backup io.Reader) (key secrets.Key, snapshot io.Reader, err error) {
	const op = "restore master"
	plain, err := keys.DecryptBackup(owner, backup)
	if err != nil {
		return key, nil, err
	}
	head := make([]byte, len(backupMagic)+1+len(key))
	if _, err := io.ReadFull(plain, head); err != nil || !bytes.HasPrefix(head, []byte(backupMagic)) {
		return key, nil, lcfs.Errorf(op, lcfs.Corrupt, "this is no backup of masters")
	}
	if v := head[len(backupMagic)]; v != backupVersion {
		return key, nil, lcfs.Errorf(op, lcfs.VersionMismatch, "the backup has format %d, this lcfs knows %d", v,
			backupVersion)
	}
	return secrets.Key(head[len(backupMagic)+1:]), plain, nil
}
