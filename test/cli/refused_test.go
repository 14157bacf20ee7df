package cli

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/test/cluster"
)

// refusal is a command that cannot work, and what it says.
type refusal struct {
	args, want string
	status     int // 0 means 1
}

func listRefusals(master, taken string) []refusal {
	return []refusal{
		{"mount @/none", "mount at @/none: no such file or directory; make the directory first: mkdir -p @/none", 0},
		{"mount @/file", "mount at @/file: not a directory; choose a directory", 0},
		{"mount @/live/mnt",
			"mount at @/live/mnt: something is mounted there already; it is a volume of lcfs, so use it as it is, or unmount it first",
			0},
		{"mount @/free --data-dir @/free/data",
			"mount at @/free: the data directory @/free/data lies in the same place; choose a mount point and a --data-dir of which neither is in the other", 0},
		{"mount @/free --data-dir @/file",
			"use @/file: not a directory; choose a directory that you may write to with --data-dir", 0},
		{"mount @/free --data-dir @/strange",
			"start the cluster in @/strange: @/strange/master is not empty: it has \"thesis.txt\"; choose an empty --data-dir, or one that lcfs made", 0},
		{"mount @/free --data-dir @/newer",
			"start the cluster in @/newer: @/newer/master has the format \"lcfs master 99\", this lcfs knows \"lcfs master 1\"; use the newer of the two lcfs versions on both sides", 0},
		{"mount @/free --data-dir @/mixed",
			"start the cluster in @/mixed: @/mixed/chunkserver-1 belongs to another cluster than the master beside it; move the wrong folder away, and put the right one back; see 'A local volume lacks a folder' in docs/reference/repair.md", 0},
		{"master --data-dir @/live/data/master",
			"run master: another master is running on @/live/data/master; stop the other process first", 0},
		{"master --data-dir @/free",
			"start master: @/free has no master's data; if the data exists, mount its disk or give the right --data-dir; 'lcfs master --help' says how to create a new server, and what to do if the data is lost", 0},
		{"chunkserver --disk @/free",
			"start chunkserver: @/free has no chunkserver's data; if the data exists, mount its disk or give the right --disk; 'lcfs chunkserver --help' says how to create a new server, and what to do if the data is lost", 0},
		{"chunkserver --listen 127.0.0.1:0 --gossip= --http= --disk @/third/data/chunkserver-1 --disk @/newer/chunkserver-1",
			"run chunkserver: @/newer/chunkserver-1 belongs to lcfs://OTHER/chunkserver/chunkserver-1, not to lcfs://THIRD/chunkserver/chunkserver-1; a disk stays with its chunkserver: start that chunkserver with the disk, or name an empty directory", 0},
		{"master --init --data-dir @/free/master --gossip= --http= --listen 127.0.0.1:" + taken,
			"make a master: port " + taken + " is taken by cli.test, process " + fmt.Sprint(os.Getpid()) +
				"; stop the process that has it, or choose another port with --listen", 0},
		{"mount @/free --state-dir @/open --master " + master,
			"read the volume's key: others can read the secret key in OPEN/volume.key; run 'chmod 600 OPEN/volume.key'", 0},
		{"drain none --data-dir @/live/data",
			"drain none: there is no server \"none\"; 'lcfs status' names them (the servers are chunkserver-1, master-1)", 0},
		{"drain master-1 --data-dir @/live/data",
			"drain master-1: master-1 is the only master, and without it all files are lost; add another one first", 0},
		{"status --data-dir @/stopped --state-dir @/free",
			"find a master: the cluster in @/stopped does not run; mount it, or start its master if that is a service", 0},
		{"drain none --data-dir @/stopped/master",
			"find a master: the master in @/stopped/master does not run; start it, or run this on another master", 0},
		{"mount @/free --memory-limit 1M",
			"mount: --memory-limit cannot be \"1M\": want at least 64M, such as 512M or 2G; see 'lcfs mount --help'",
			2},
		{"mount @/free --replicas 9", "mount: --replicas cannot be 9: want 1 to 8; see 'lcfs mount --help'", 2},
		{"mount", "mount: expected one MOUNTPOINT, and got none; for example: lcfs mount ~/data", 2},
		{"mout @/free", "unknown command: mout; did you mean 'lcfs mount'?", 2},
		{"mount @/free --replica 2", "mount: there is no option --replica (--replicas?); see 'lcfs mount --help'", 2},
		{"mount @/free --replicas two", "mount: --replicas cannot be \"two\": want a number; see 'lcfs mount --help'", 2},
		{"mount @/free --config @/none",
			"read configuration @/none: no such file or directory; correct the file or its permissions, or choose another with --config", 0},
		{"mount @/free --config @/typo.toml",
			"@/typo.toml: unknown setting \"replica\"; did you mean \"replicas\"?", 0},
		{"mount @/free --config @/section.toml",
			"@/section.toml: there is no command for the section [master]; did you mean [lcfs-master]?", 0},
		{"mount @/free --config @/mixed.toml",
			"@/mixed.toml: unknown setting \"replicas\" in [lcfs-chunkserver]; remove it, or see the options in 'lcfs COMMAND --help'", 0},
		{"mount @/free --master http://a:9400",
			"mount: --master cannot be \"http://a:9400\": want HOST or HOST:PORT; see 'lcfs mount --help'", 2},
		{"mount @/free --master 127.0.0.1:1 --state-dir @/live/keys",
			"reach a master: 127.0.0.1:1: connection refused; check that a master runs there, and that the port is right", 0},
		{"mount @/free --state-dir @/foreign --master " + master,
			"reach a master: " + master +
				" is of a cluster that this machine has not joined; join with a new token: 'lcfs token create' on a master makes one", 0},
		{"mount @/free --state-dir @/keyless --master " + master,
			"read the volume's key: open KEYLESS/volume.key: no such file or directory; put the right file back, or run 'lcfs key restore' with a recovery copy", 0},
		{"mount @/free --state-dir @/wrongkey --master " + master,
			"open the volume: the keyring is of volume LIVE, want FOREIGN; put the right file back, or run 'lcfs key restore' with a recovery copy", 0},
	}
}

// refusedTokens are those of which the token, or something that needs no cluster, is wrong.
func refusedTokens(tokens map[string]string, expiry time.Time) []refusal {
	return []refusal{
		{"mount @/free --join " + tokens["used"],
			"join the cluster: the token is unknown, used or expired; join with a new token: 'lcfs token create' on a master makes one", 0},
		{"mount @/free --join " + tokens["expired"],
			"join the cluster: the token expired at " + expiry.Format(time.DateTime) +
				"; join with a new token: 'lcfs token create' on a master makes one", 0},
		{"mount @/free --join " + tokens["chunkserver"],
			"join the cluster: the token is for a chunkserver; make one with 'lcfs token create --role client'", 0},
		{"mount @/free --join " + tokens["chunkserver"][1:],
			"read the token: a token begins with \"lcfs1-\"; copy the whole token", 0},
		{"mount @/free --join " + strings.Replace(tokens["chunkserver"], "a", "b", 1),
			"read the token: mistyped or cut off; copy the whole token", 0},
		{"mount @/free --join @@/none",
			"read the token: @/none: no such file or directory; use '--join -' and paste it, or '--join @FILE'", 0},
		{"mount @/free --join @@/free",
			"read the token: @/free: it is a directory; use '--join -' and paste it, or '--join @FILE'", 0},
		{"chunkserver --disk @/free --join @@/file",
			"read the token: @/file: the input is empty; use '--join -' and paste it, or '--join @FILE'",
			0},
		{"mount @/free --join -",
			"read the token: the input is empty; use '--join -' and paste it, or '--join @FILE'; 'lcfs token create' on a master prints a token, and 'lcfs key invite' an invitation for a mount", 0},
		{"chunkserver --disk @/newer/chunkserver-1 --join " + tokens["chunkserver"],
			"join the cluster: @/newer/chunkserver-1 belongs to lcfs://OTHER/chunkserver/chunkserver-1, not to lcfs://CLUSTER/chunkserver/chunkserver-1; choose an empty directory with --disk, or leave out --join", 0},
		{"token create --role king --data-dir @/live/data",
			"token create: --role is master, chunkserver or client; see 'lcfs token create --help'", 2},
		{"set --data-dir @/live/data copies=1",
			"change settings: \"copies\" is not a setting: there are backup-every, backup-hold, balance, coding, coding-after, compress, erase-after, min-replicas, protect, replicas, two-masters; did you mean replicas?", 2},
		{"set --data-dir @/live/data replicas=two",
			"change settings: replicas cannot be \"two\": want a number; 'lcfs set --help' says what each means", 2},
		{"master --init --data-dir @/file", "make a master: @/file is not a directory; choose a directory", 0},
		{"master --init --hand-to nobody-here --data-dir @/free/master",
			"give the data to nobody-here: user: unknown user nobody-here; name a user of this machine", 0},
		{"chunkserver --hand-to nobody-here --disk @/free/disk --join " + tokens["chunkserver"],
			"give the data to nobody-here: user: unknown user nobody-here; name a user of this machine", 0},
		{"key recovery --state-dir @/free",
			"find the key: there is no key in @/free; mount first, or run 'lcfs join -'; or choose the directory with --state-dir", 0},
	}
}

// TestRefused gives lcfs what cannot work. Each has to be refused with exactly one line that says
// what, why and what to do, with the right exit status, and must change nothing on disk. "@/live"
// is in use; "@" is compared without it.
func TestRefused(t *testing.T) {
	h := newHome(t)
	master, tokens := prepareRefusals(t, h)
	expired, err := pki.ParseToken(tokens["expired"])
	must(t, err)
	expiry := expired.Expiry
	cluster.Wait(t, "a token to expire", func() error {
		if time.Now().After(expiry) {
			return nil
		}
		return lcfs.Busy
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	_, taken, _ := net.SplitHostPort(l.Addr().String())
	names, before := h.names(t), describeHome(t, h)
	for _, c := range append(listRefusals(master, taken), refusedTokens(tokens, expiry)...) {
		got := h.refused(t, max(1, c.status), strings.Fields(c.args)...)
		if want := "lcfs: " + names.Replace(c.want); got != want {
			t.Errorf("lcfs %s\n got %s\nwant %s", c.args, got, want)
		}
		if after := describeHome(t, h); !maps.Equal(before, after) {
			t.Errorf("lcfs %s has changed files", c.args)
			maps.DeleteFunc(after, func(name, was string) bool { return before[name] == was })
			t.Log(after)
			before = describeHome(t, h)
		}
	}
	got := h.refused(t, 1, "chunkserver", "--disk", "@/stopped/chunkserver-1", "--listen", "127.0.0.1:"+taken)
	got = got[strings.LastIndexByte(got, '\n')+1:] // by now it may have said that its disk is loaded
	if !strings.HasPrefix(got, "lcfs: run chunkserver: port "+taken+" is taken by cli.test") {
		t.Error(got)
	}
}

// describeHome describes all that lies in the home but what a running process has.
func describeHome(t *testing.T, h *home) map[string]string {
	t.Helper()
	all := map[string]string{}
	must(t, filepath.WalkDir(h.dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || path == h.path("@/live/data") {
			return cmp.Or(err, fs.SkipDir)
		}
		info, err := d.Info()
		if err == nil {
			all[path] = fmt.Sprint(info.Mode(), info.Size(), info.ModTime())
		}
		return err
	}))
	return all
}

// prepareRefusals makes a filesystem that runs, another that does not, and copies of the latter and
// of keys that are not right.
func prepareRefusals(t *testing.T, h *home) (master string, tokens map[string]string) {
	t.Helper()
	h.mount(t, "other/mnt", "--data-dir", "@/other/data", "--state-dir", "@/foreign")
	h.run(t, "umount", "@/other/mnt")
	h.mount(t, "live/mnt", "--data-dir", "@/live/data", "--state-dir", "@/live/keys")
	must(t, os.Mkdir(h.path("@/free"), 0o755))
	h.write(t, "file", "")
	h.write(t, "strange/master/thesis.txt", "")
	h.write(t, "typo.toml", "replica = 2\n")
	h.write(t, "section.toml", "[master]\nreplicas = 2\n")
	h.write(t, "mixed.toml", "listen = \":1\"\nlcfs-chunkserver.replicas = 2\n")
	copyTree(t, h.path("@/other/data"), h.path("@/newer"))
	copyTree(t, h.path("@/other/data"), h.path("@/stopped"))
	h.write(t, "newer/master/VERSION", "lcfs master 99\n")
	copyTree(t, h.path("@/other/data/chunkserver-1"), h.path("@/mixed/chunkserver-1"))
	h.mount(t, "third/mnt", "--data-dir", "@/third/data", "--state-dir", "@/third/keys")
	h.run(t, "umount", "@/third/mnt")
	copyTree(t, h.path("@/third/data/master"), h.path("@/mixed/master"))
	copyTree(t, h.path("@/live/keys"), h.path("@/keyless"))
	must(t, os.Remove(onlyMatch(t, h.path("@/keyless/*/volume.key"))))
	copyTree(t, h.path("@/live/keys"), h.path("@/open"))
	must(t, os.Chmod(onlyMatch(t, h.path("@/open/*/volume.key")), 0o644))
	copyTree(t, h.path("@/live/keys"), h.path("@/wrongkey"))
	key, err := os.ReadFile(onlyMatch(t, h.path("@/foreign/*/volume.key")))
	must(t, err)
	must(t, os.WriteFile(onlyMatch(t, h.path("@/wrongkey/*/volume.key")), key, 0o600))

	b, err := os.ReadFile(onlyMatch(t, h.path("@/live/keys/*/masters")))
	must(t, err)
	tokens = map[string]string{}
	for name, args := range map[string]string{"used": "--role client", "chunkserver": "--role chunkserver",
		"expired": "--role client --ttl 1s"} {
		tokens[name] = h.run(t, strings.Fields("token create --data-dir @/live/data "+args)...)
	}
	// joins, but has no key
	h.refused(t, 1, "mount", "@/free", "--join", tokens["used"], "--state-dir", "@/second")
	return strings.TrimSpace(string(b)), tokens
}

// names puts ids into the lines that are expected.
func (h *home) names(t *testing.T) *strings.Replacer {
	volume := func(keys string) string {
		return strings.Fields(strings.Split(h.run(t, "key", "show", "--state-dir", keys), "\n")[1])[1]
	}
	keyless := onlyMatch(t, h.path("@/keyless/*"))
	return strings.NewReplacer("KEYLESS", strings.Replace(keyless, h.dir, "@", 1),
		"OPEN", strings.Replace(onlyMatch(t, h.path("@/open/*")), h.dir, "@", 1), "LIVE", volume("@/live/keys"),
		"FOREIGN", volume("@/foreign"),
		"OTHER", filepath.Base(onlyMatch(t, h.path("@/foreign/*"))), "THIRD", filepath.Base(onlyMatch(t, h.path("@/third/keys/*"))),
		"CLUSTER", filepath.Base(keyless))
}

func copyTree(t *testing.T, from, to string) {
	t.Helper()
	must(t, os.CopyFS(to, os.DirFS(from)))
	must(t, filepath.WalkDir(to, func(path string, _ os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := os.Stat(filepath.Join(from, strings.TrimPrefix(path, to)))
		if err != nil {
			return err
		}
		return os.Chmod(path, info.Mode()) // keys that others can read are refused
	}))
}
