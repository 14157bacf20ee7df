package notify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/BurntSushi/toml"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// Unit is the service that runs the watcher of unitDir.
const Unit = "lcfs-notify.service"

// DefaultDelay outlasts a reboot.
const DefaultDelay = 10 * time.Minute

const unitDir = "/etc/lcfs/notify"

// Settings say where the messages of this machine go. They are not in the configuration file,
// because every user may read that.
type Settings struct {
	Command string        `toml:"command,omitempty"`
	URL     string        `toml:"url,omitempty"`
	Delay   time.Duration `toml:"delay"`
	Saved   time.Time     `toml:"saved"`
	Cluster target.Choice `toml:"cluster"`
}

// Dir returns the directory of the watcher's files, which lies beside the configuration file.
func Dir() string { return filepath.Join(filepath.Dir(destination.Dir()), "notify") }

// Path returns the file of the settings.
func Path() string { return filepath.Join(Dir(), "settings.toml") }

// Load reads the settings. The error has kind NotFound if there are none.
func Load() (s Settings, err error) {
	info, err := os.Stat(Path())
	if errors.Is(err, os.ErrNotExist) {
		return s, &cli.Failure{What: "read " + Path(), Why: "this machine sends no messages", Cause: lcfs.NotFound,
			Remedy: "run 'lcfs notify set' with --command or --url", Status: cli.ExitFailure}
	} else if err != nil {
		return s, cli.Fail("read "+Path(), cli.WithoutPath(err), "")
	}
	if info.Mode().Perm()&0o077 != 0 || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return s, cli.Fail("read "+Path(), errors.New("another user can read or change it"),
			"make it this user's own, with the mode 600")
	}
	s.Delay = DefaultDelay
	if _, err = settings.DecodeFile(Path(), &s); errors.As(err, new(*cli.Failure)) {
		return Settings{}, err
	} else if err != nil || s.Validate() != nil { // err may quote the secret
		return Settings{}, cli.Fail("read "+Path(), errors.New("it is not valid"),
			"run 'lcfs notify set' with --command or --url")
	}
	return s, nil
}

// Validate checks the settings. Its error has no part of the address.
func (s *Settings) Validate() error {
	u, err := url.Parse(s.URL)
	switch {
	case (strings.TrimSpace(s.Command) == "") == (s.URL == ""):
		return errors.New("expected either --command or --url")
	case s.URL != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == ""):
		return errors.New("the address is no URL that begins with https:// or http://")
	case s.Delay < 0 || s.Delay > units.Day:
		return fmt.Errorf("--delay is between 0 and 1d, not %s", units.Duration(s.Delay))
	}
	return nil
}

// Save writes the settings, which a running watcher then uses. It starts Unit if the machine has
// that, and if Unit reads this user's settings.
func (s *Settings) Save(ctx context.Context) (hasUnit bool, err error) {
	s.Saved = time.Now()
	text, err := toml.Marshal(s)
	if err == nil {
		err = cmp.Or(disk.MkdirAll(Dir()), os.Chmod(Dir(), 0o700))
	}
	if err == nil {
		err = disk.Replace(Path(), text)
	}
	if err != nil || !usesUnit(ctx) {
		return false, cli.Fail("write "+Path(), err, "")
	}
	return true, cli.Fail("start "+Unit, systemd.Start(ctx, Unit, false), "")
}

// TurnOff deletes the settings and the watcher's memory. A watcher then ends by itself.
func TurnOff(ctx context.Context) error {
	if usesUnit(ctx) {
		if err := systemd.Stop(ctx, Unit); err != nil {
			return cli.Fail("stop "+Unit, err, "")
		}
	}
	return cli.Fail("delete "+Dir(), os.RemoveAll(Dir()), "")
}

func usesUnit(ctx context.Context) bool {
	return Dir() == unitDir && systemd.CheckServices(ctx, Unit) == nil
}
