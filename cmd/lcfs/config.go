package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/BurntSushi/toml"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lcfs/pkg/fault"
)

// notSettings are flags that make sense on the command line only.
var notSettings = map[string]bool{"config": true, "help": true, "version": true, "init": true, "foreground": true, "ready-fd": true,
	"json": true, "bare": true,
	"role": true, "hand-to": true, "ttl": true, "uses": true, "label": true, "mount": true,
	"options": true, "source": true, "sloppy": true, "fake": true,
	"replace": true, "all": true, holderFlag: true, workerFlag: true, probeFlag: true}

// configure sets each flag that is not on the command line from the environment or the
// configuration file, and resolves the paths among the flags.
func configure(cmd *cobra.Command) error {
	settings := false
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) { settings = settings || !notSettings[f.Name] })
	if !settings { // a broken file must not prevent unmounting
		return resolvePaths(cmd, nil)
	}
	file, path, err := readConfig(cmd)
	if err != nil {
		return err
	}
	fileOf := map[string]string{}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if err != nil || f.Changed || notSettings[f.Name] {
			return
		}
		name := "LCFS_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		if value := os.Getenv(name); value != "" {
			err = applySetting(cmd, f, value, name)
		} else if value, ok := file[f.Name]; ok {
			err, fileOf[f.Name] = applySetting(cmd, f, text(value), path), path
		}
	})
	if err != nil {
		return err
	}
	return resolvePaths(cmd, fileOf)
}

// configured is the annotation of a flag that configure has set.
const configured = "configured"

// onCommandLine reports whether the command has this flag, and the user has typed it.
func onCommandLine(cmd *cobra.Command, name string) bool {
	f := cmd.Flags().Lookup(name)
	return f != nil && f.Changed && f.Annotations[configured] == nil
}

func applySetting(cmd *cobra.Command, f *pflag.Flag, value, source string) error {
	if err := cmd.Flags().Set(f.Name, value); err != nil {
		return &failure{what: source, why: fmt.Sprintf("%s cannot be %q: %s", f.Name, value, wanted(f, err)),
			remedy: fmt.Sprintf("correct it; '%s --help' has the meaning", cmd.CommandPath()), status: exitFailure}
	}
	return cmd.Flags().SetAnnotation(f.Name, configured, []string{source})
}

// text formats a TOML value as it would appear on the command line.
func text(v any) string {
	list, ok := v.([]any)
	if !ok {
		return fmt.Sprint(v)
	}
	parts := make([]string, len(list))
	for i, p := range list {
		parts[i] = fmt.Sprint(p)
	}
	return strings.Join(parts, ",")
}

// readConfig returns a command's settings from the configuration file, and the file's path. A
// section named like the command's manual page, such as [lcfs-master], overrides the settings
// outside all sections. (A section [master] would collide with the setting master.)
func readConfig(cmd *cobra.Command) (map[string]any, string, error) {
	path, _ := cmd.Root().PersistentFlags().GetString("config")
	if path == "" {
		path = os.Getenv("LCFS_CONFIG")
	}
	named := path != ""
	if !named {
		path = filepath.Join(configDir(), "lcfs.toml")
	}
	var values map[string]any
	full, err := expandHome(path)
	if err == nil {
		path = full
		_, err = toml.DecodeFile(path, &values)
	}
	if errors.Is(err, fs.ErrNotExist) && !named {
		return nil, path, nil
	}
	if err != nil {
		return nil, path, fail("read configuration "+path, withoutPath(err),
			"correct the file or its permissions, or choose another with --config")
	}
	commands := cmd.Root().Commands()
	own, page := map[string]any{}, func(c *cobra.Command) string { return "lcfs-" + c.Name() }
	for _, key := range slices.Sorted(maps.Keys(values)) {
		section, ok := values[key].(map[string]any)
		if !ok {
			continue
		}
		i := slices.IndexFunc(commands, func(c *cobra.Command) bool { return page(c) == key })
		if i < 0 {
			return nil, path, unknownSectionError(path, key, commands)
		}
		if err := checkSettings(path, " in ["+key+"]", section, commands[i:i+1]); err != nil {
			return nil, path, err
		}
		if commands[i] == cmd {
			own = section
		}
		delete(values, key)
	}
	if err := checkSettings(path, "", values, append(commands, cmd.Root())); err != nil {
		return nil, path, err
	}
	maps.Copy(values, own)
	return values, path, nil
}

func unknownSectionError(path, key string, commands []*cobra.Command) error {
	f := &failure{what: path, why: fmt.Sprintf("there is no command for the section [%s]", key),
		remedy: "name the section after a command, such as [lcfs-master], or remove that line", status: exitFailure}
	for _, c := range commands {
		if c.Name() == key {
			f.remedy = fmt.Sprintf("did you mean [lcfs-%s]?", key)
		}
	}
	return f
}

// checkSettings refuses keys that are not a setting of any of these commands.
func checkSettings(path, where string, values map[string]any, commands []*cobra.Command) error {
	known := map[string]bool{}
	for _, c := range commands {
		for _, flags := range []*pflag.FlagSet{c.Flags(), c.InheritedFlags()} {
			flags.VisitAll(func(f *pflag.Flag) { known[f.Name] = !notSettings[f.Name] })
		}
	}
	maps.DeleteFunc(known, func(_ string, setting bool) bool { return !setting })
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if known[key] {
			continue
		}
		f := &failure{what: path, why: fmt.Sprintf("unknown setting %q%s", key, where),
			remedy: "remove it, or see the options in 'lcfs COMMAND --help'", status: exitFailure}
		if meant := nearest(key, slices.Collect(maps.Keys(known))); meant != "" {
			f.remedy = fmt.Sprintf("did you mean %q?", meant)
		}
		return f
	}
	return nil
}

// isRoot reports whether root runs this program. Root uses the machine's directories; other users
// use their own.
func isRoot() bool { return os.Geteuid() == 0 }

func configDir() string {
	if isRoot() {
		return "/etc/lcfs"
	}
	return userDir("XDG_CONFIG_HOME", ".config")
}

func defaultDataDir() string {
	if isRoot() {
		return "/var/lib/lcfs"
	}
	return userDir("XDG_DATA_HOME", ".local/share")
}

func logDir() string {
	if isRoot() {
		return "/var/log/lcfs"
	}
	return userDir("XDG_STATE_HOME", ".local/state")
}

// absolute makes directory paths absolute, because a background process and a service have another
// working directory.
func absolute(dirs ...*string) (err error) {
	for _, dir := range dirs {
		if *dir == "" { // an empty flag must not come to mean the working directory
			continue
		}
		if *dir, err = filepath.Abs(*dir); err != nil {
			return fail("find the working directory", err, "change to one that exists")
		}
	}
	return nil
}

func userDir(variable, below string) string {
	dir := os.Getenv(variable)
	if dir == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			home = "/"
		}
		dir = filepath.Join(home, below)
	}
	return filepath.Join(dir, "lcfs")
}

// faults reads from LCFS_FAULT the points at which a test makes this process fail or die; see
// package fault.
func faults() (*fault.Set, error) {
	set, err := fault.Parse(os.Getenv("LCFS_FAULT"))
	return set, fail("read LCFS_FAULT", err, "remove it from the environment: it is for tests")
}

// newLog returns a logger that writes to stderr, which goes to the service manager or to the log
// file of a background mount. It ignores SIGPIPE: this process must survive the reader of the log,
// as when Ctrl-C ends the program behind a pipe.
func newLog(cmd *cobra.Command) *slog.Logger {
	signal.Ignore(syscall.SIGPIPE)
	level := slog.LevelInfo
	if verbose, _ := cmd.Flags().GetBool("verbose"); verbose {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}))
}
