package main

import (
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/cmd/lcfs/internal/settings"
)

// pathsHome makes a directory with a home, a working directory and a place for keys.
func pathsHome(t *testing.T) (dir string, write func(name, text string)) {
	dir = t.TempDir()
	write = func(name, text string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("here/file", "")
	write("home/lcfs.toml", "")
	t.Chdir(dir + "/here")
	t.Setenv("HOME", dir+"/home")
	t.Setenv("LCFS_CONFIG", "~/lcfs.toml")
	t.Setenv("LCFS_STATE_DIR", "~/keys")
	return dir, write
}

// configuredAs returns the value of a flag for a command line, or the error, behind the warnings.
// @ stands for dir.
func configuredAs(t *testing.T, dir, line, flag string) string {
	t.Helper()
	cmd, args, err := newRootCommand().Find(strings.Fields(line))
	if err == nil {
		err = cmd.ParseFlags(args)
	}
	if err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	cmd.SetErr(&said)
	if err := settings.Configure(cmd); err != nil {
		said.WriteString(err.Error())
	} else {
		said.WriteString(cmd.Flag(flag).Value.String())
	}
	return strings.ReplaceAll(said.String(), dir, "@")
}

func TestPaths(t *testing.T) {
	dir, write := pathsHome(t)
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	const relative = ": a relative path means another place in each working directory; write the full path"
	for _, c := range []struct{ file, line, flag, want string }{
		{"", "mount --data-dir=~/private", "data-dir", "@/home/private"},
		{"", "mount -o data_dir=~/private", "data-dir", "@/home/private"},
		{"", "mount", "state-dir", "@/home/keys"},
		{"", "mount --join=@~/token", "join", "@@/home/token"},
		{"", "mount --data-dir=~" + me.Username + "/p", "data-dir", filepath.Join(me.HomeDir, "p")},
		{"", "mount --data-dir=./~/a~", "data-dir", "./~/a~"},
		{"", "key rotate --mount=~", "mount", "@/home"},
		{"", "restore --key=~/k", "key", "@/home/k"},
		{"", "cluster join --token-file=~/t", "token-file", "@/home/t"},
		{"", "mount --data-dir=~no-such-user", "",
			`--data-dir cannot be "~no-such-user": there is no user no-such-user; write the full path`},
		{`data-dir = "~/private"`, "status", "data-dir", "@/home/private"},
		{`disk = ["~/a", "/b"]`, "chunkserver", "disk", "[@/home/a,/b]"},
		{`data-dir = "private"`, "mount --data-dir typed", "data-dir", "typed"},
		{`data-dir = "private"`, "mount", "",
			`@/home/lcfs.toml: data-dir cannot be "private"` + relative + ", or begin it with ~/"},
		{`lcfs-chunkserver.disk = ["/a", "file"]`, "chunkserver", "",
			`@/home/lcfs.toml: disk cannot be "file"` + relative + ": there are files in @/here/file"},
	} {
		write("home/lcfs.toml", c.file)
		if got := configuredAs(t, dir, c.line, c.flag); got != c.want {
			t.Errorf("lcfs %s, with %q:\n got %s\nwant %s", c.line, c.file, got, c.want)
		}
	}
}

// TestDirectoryNamedTilde has the data of a volume where a release without ~ has put it.
func TestDirectoryNamedTilde(t *testing.T) {
	dir, write := pathsHome(t)
	write("home/lcfs.toml", `data-dir = "~/private"`)
	write("far/~/private/address", "")
	write("home/keys/cluster/identity.pem", "")
	write("home/keys/cluster/"+settings.DataFile, dir+"/far/~/private")
	const left = "~ means the home directory, but an earlier lcfs took it as a name, and left files in "
	want := `@/home/lcfs.toml: data-dir cannot be "~/private": ` + left + "@/far/~/private; move them while " +
		"nothing uses them (mv -T '@/far/~/private' '@/home/private'), or write their full path"
	if got := configuredAs(t, dir, "mount", "data-dir"); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	if err := os.Rename(dir+"/far/~/private", dir+"/home/private"); err != nil {
		t.Fatal(err)
	}
	if got := configuredAs(t, dir, "mount", "data-dir"); got != "@/home/private" {
		t.Errorf("after the move: %s", got)
	}
	write("here/~/private/address", "")
	if got := configuredAs(t, dir, "mount", "data-dir"); !strings.Contains(got, left+"@/here/~/private;") ||
		!strings.HasSuffix(got, "\n@/home/private") {
		t.Errorf("with files in both places: %s", got)
	}
}
