package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/pkg/disk"
	"lcfs/pkg/units"
)

// Timer is the unit that runs the schedules in timerDir.
const Timer = "lcfs-offsite.timer"

const (
	timerDir     = "/etc/lcfs/offsite"
	maxSavedSize = 64 << 10
)

var validName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,63}$`)

// Saved is a destination with the settings of its runs. The rule for expiry is in the destination
// itself, so that all machines follow the same one.
type Saved struct {
	Name string `toml:"-"` // "": not saved on this machine
	Spec
	DataDir string `toml:"data-dir"` // chooses the master
	Every   Period `toml:"every"`
	Lock    Period `toml:"lock"`
	Limit   Rate   `toml:"limit"`
	// MountPoint is the top of the filesystem that a directory had when it was added. It is absent
	// for "/", and in the files of 0.5.
	MountPoint string `toml:"mount-point,omitempty"`
	// ReadBack is absent in the files of 0.4.
	ReadBack *Period `toml:"read-back,omitempty"`
}

// DefaultReadBack is the time in which the runs read all objects of a new destination.
const DefaultReadBack = Period(30 * units.Day)

// ChooseReadBack returns the setting, or its default. Downloads may cost money, so the owner of a
// bucket that 0.4 has saved must decide.
func (s Saved) ChooseReadBack() (_ Period, isDecided bool) {
	switch {
	case s.ReadBack != nil:
		return *s.ReadBack, true
	case s.Name != "" && s.IsDirectory():
		return DefaultReadBack, true
	}
	return 0, s.Name == ""
}

// Dir returns the directory of the saved destinations, which lies beside the configuration file.
func Dir() string {
	file, _ := filepath.Abs(os.Getenv("LCFS_CONFIG"))
	if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() {
		return filepath.Join(filepath.Dir(file), "offsite")
	}
	return filepath.Join(settings.ConfigDir(), "offsite")
}

// Path returns the file of the settings.
func (s Saved) Path() string { return filepath.Join(Dir(), s.Name+".toml") }

// ListNames returns the names of the saved destinations, sorted.
func ListNames() (names []string) {
	entries, _ := os.ReadDir(Dir()) // most machines have none
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ".toml"); ok && validName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names
}

func normalizeName(text string) string { return strings.ToLower(strings.TrimSpace(text)) }

func isSavedName(text string) bool { return slices.Contains(ListNames(), normalizeName(text)) }

// ListSaved returns the saved destinations that it can read, and the first error of the others.
func ListSaved() (all []Saved, first error) {
	for _, name := range ListNames() {
		s, err := load(name)
		if first = cmp.Or(first, err); err == nil {
			all = append(all, s)
		}
	}
	return all, first
}

// Find returns the saved destination with this name or address. For another address, the result
// has no Name. If the file of a name cannot be read, the result has only that Name.
func Find(arg string) (Saved, error) {
	if isSavedName(arg) {
		return load(normalizeName(arg))
	}
	address, err := parseAddress(arg)
	if err != nil {
		return Saved{}, err
	}
	all, _ := ListSaved() // a broken file must not hold up the other destinations
	if i := slices.IndexFunc(all, func(s Saved) bool { return s.Address == address }); i >= 0 {
		return all[i], nil
	}
	if !strings.Contains(arg, "/") && !IsDestination(address) { // a mistyped name is no new directory
		remedy := addressForms
		if names := ListNames(); len(names) > 0 {
			remedy = cli.SuggestName(arg, names)
		}
		return Saved{}, cli.Fail("find the destination",
			fmt.Errorf("%q is neither a saved name nor a directory", arg), remedy)
	}
	return Saved{Spec: Spec{Address: address}}, nil
}

func load(name string) (Saved, error) {
	s := Saved{Name: name}
	if err := s.decodeFile(); err != nil {
		return Saved{Name: name}, cli.Fail("read "+s.Path(), cli.WithoutPath(err),
			"correct the file, or run 'lcfs offsite remove "+name+"' and add the destination again")
	}
	return s, nil
}

func (s *Saved) decodeFile() error {
	if info, err := os.Stat(s.Path()); err == nil && (!info.Mode().IsRegular() || info.Size() > maxSavedSize) {
		return errors.New("it is too large, or no regular file")
	}
	found, err := settings.DecodeFile(s.Path(), s)
	if bad, ok := errors.AsType[toml.ParseError](err); ok { // its message may quote a secret
		return fmt.Errorf("line %d is not valid", bad.Position.Line)
	} else if err != nil {
		return err
	}
	if unknown := found.Undecoded(); len(unknown) > 0 {
		return fmt.Errorf("unknown setting %q", unknown[0].String())
	}
	isFull := s.IsDirectory() || remote.MatchString(s.Address)
	if s.Address, err = parseAddress(s.Address); err != nil || !isFull {
		return errors.New("its address is neither a bucket nor a full path")
	}
	return nil
}

// ChooseName gives s the wanted name. If that is empty, s keeps its name, or gets a free one from
// the end of its address.
func (s *Saved) ChooseName(wanted string) error {
	const what = "name the destination"
	switch wanted = normalizeName(wanted); {
	case s.Name != "" && (wanted == "" || wanted == s.Name):
	case s.Name != "":
		return cli.Fail(what, fmt.Errorf("%s is saved as %s", s.Address, s.Name),
			"leave out --name, or run 'lcfs offsite remove "+s.Name+"' first")
	case wanted == "":
		base := normalizeName(filepath.Base(s.Address))
		if !validName.MatchString(base + "-999") {
			base = "offsite"
		}
		s.Name = base
		for n := 2; isSavedName(s.Name); n++ {
			s.Name = fmt.Sprint(base, "-", n)
		}
	case !validName.MatchString(wanted):
		return cli.Fail(what, fmt.Errorf("%.80q is no valid name", wanted), "use up to 64 letters, digits and hyphens")
	case isSavedName(wanted):
		return cli.Fail(what, fmt.Errorf("another destination has the name %s", wanted), "choose another --name")
	default:
		s.Name = wanted
	}
	return nil
}

// Save writes the file, which only its owner can read.
func (s Saved) Save() error {
	text, err := toml.Marshal(s)
	if err == nil {
		err = disk.MkdirAll(Dir())
	}
	if err == nil {
		err = disk.Replace(s.Path(), text)
	}
	return cli.Fail("write "+s.Path(), err, "")
}

// Remove deletes the file.
func (s Saved) Remove() error {
	return cli.Fail("delete "+s.Path(), cmp.Or(os.Remove(s.Path()), disk.SyncDir(Dir())), "")
}

// UpdateTimer lets Timer run as long as a saved destination has a schedule. hasTimer is false if
// the machine lacks the unit, or the unit does not read this user's destinations.
func UpdateTimer(ctx context.Context) (hasTimer bool, err error) {
	if Dir() != timerDir || systemd.CheckServices(ctx, Timer) != nil {
		return false, ctx.Err()
	}
	all, broken := ListSaved()
	if broken != nil || slices.ContainsFunc(all, func(s Saved) bool { return s.Every > 0 }) {
		return true, systemd.Start(ctx, Timer, false)
	}
	return true, cmp.Or(systemd.Stop(ctx, Timer), systemd.Stop(ctx, "lcfs-offsite.service"))
}
