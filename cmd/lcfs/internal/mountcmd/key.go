package mountcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/pkg/keys"
)

// A key with a passphrase is opened once for each mount, by the process that has the terminal. The
// workers pass the opened key on in a file in memory, which their holder keeps and never reads.
// They do that with every key, because a key may get its passphrase while the mount runs.

// keptKey is the holder's name for that file.
const keptKey = "key"

// A keyOpener returns the key of the protected file at path.
type keyOpener func(ctx context.Context, path string) (*keys.Identity, error)

// askSystemd asks for a passphrase on behalf of a service or of a mount unit.
func askSystemd(ctx context.Context, prompt string) (string, error) {
	if process.Manager() == nil && systemd.FindCaller() != systemd.MountUnit {
		return "", cli.ErrNoTerminal
	}
	process.Manager().AskForTime("waiting for the passphrase")
	defer process.Manager().AskForTime("mounting")
	return systemd.AskPassword(ctx, prompt)
}

// askStarter is the keyOpener of the first worker in the background. The typed command answers with
// sendKey.
func askStarter(starter io.Writer, answers io.Reader) keyOpener {
	return func(_ context.Context, path string) (*keys.Identity, error) {
		fmt.Fprintln(starter, keyMark+strconv.Quote(path))
		var text []byte
		if json.NewDecoder(answers).Decode(&text) != nil {
			return nil, cli.Fail("open the key in "+path, errors.New("the command has got no right passphrase"), "mount again")
		}
		return keys.DecodeIdentity(text)
	}
}

// sendKey answers askStarter, and closes the pipe.
func (o *mountOptions) sendKey(ctx context.Context, worker io.WriteCloser, quotedPath string) error {
	defer worker.Close()
	path, err := strconv.Unquote(quotedPath)
	if err != nil {
		return err
	}
	key, err := o.passphrase.OpenKey(ctx, path)
	if err != nil {
		return err
	}
	return cli.Fail("pass the key to the mount", json.NewEncoder(worker).Encode(keys.EncodeIdentity(key)), "mount again")
}

// inheritKey is the keyOpener of a successor.
func (w *worker) inheritKey(_ context.Context, path string) (*keys.Identity, error) {
	f := w.link.Process().Take(keptKey)
	if f == nil {
		return nil, cli.Fail("open the key in "+path, keys.ErrProtected, "unmount, and mount again")
	}
	defer f.Close()
	text, err := io.ReadAll(io.NewSectionReader(f, 0, 64<<10))
	if err != nil {
		return nil, cli.Fail("read the key of the previous worker", err, "")
	}
	return keys.DecodeIdentity(text)
}

// loadKey sets w.key. A repeated start asks for no passphrase again.
func (w *worker) loadKey(ctx context.Context, m *membership.Membership) (err error) {
	switch {
	case !m.Keys.IsProtected():
		w.key, err = m.Keys.Open("")
	case w.key == nil || w.key.Recipient() != m.Keys.Recipient():
		w.key, err = w.openKey(ctx, m.KeyPath())
	}
	if err == nil {
		w.keepKey(w.key)
	}
	return err
}

// keepKey leaves the key with the holder. The mount also works without that.
func (w *worker) keepKey(key *keys.Identity) {
	fd, err := unix.MemfdCreate("lcfs-key", unix.MFD_CLOEXEC)
	if err == nil {
		f := os.NewFile(uintptr(fd), keptKey)
		defer f.Close()
		_, err = f.Write(keys.EncodeIdentity(key))
		err = errors.Join(err, f.Chmod(0o600))
	}
	if err == nil {
		err = w.link.Process().Keep(keptKey, fd)
	}
	if err != nil {
		w.log.Warn("if its key has a passphrase, this mount will not survive a crash or an upgrade", "err", err)
	}
}
