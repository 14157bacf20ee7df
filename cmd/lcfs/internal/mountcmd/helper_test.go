package mountcmd

import (
	"slices"
	"strings"
	"testing"
)

// TestHelperArguments gives the helpers of mount(8) and umount(8) what these pass on.
func TestHelperArguments(t *testing.T) {
	const fixed = "--sloppy=false --fake=false --verbose=false --wait=2m0s"
	for _, c := range []struct{ name, args, want string }{
		{"mount.lcfs", "a:/ /mnt -o rw", "mount --source=a:/ " + fixed + " --master=a:9400 --options=rw -- /mnt"},
		{"mount.fuse.lcfs", "a,b:9500,[::1],[::1]:95:/ /mnt", "mount --source=a,b:9500,[::1],[::1]:95:/ " + fixed +
			" --master=a:9400,b:9500,[::1]:9400,[::1]:95 -- /mnt"},
		{"mount.lcfs", "lcfs /mnt -n -r -t fuse.lcfs", "mount --source=lcfs " + fixed + " --options=ro -- /mnt"},
		{"mount.lcfs", "/home/joe/lcfs /mnt", "mount --source=lcfs " + fixed + " -- /mnt"},
		{"mount.lcfs", "none /mnt -sfv",
			"mount --source=none --sloppy=true --fake=true --verbose=true --wait=2m0s -- /mnt"},
		{"mount.lcfs", "a:/sub /mnt", `"a:/sub" ends in "/sub": write a:/, and add the option subdir=DIR or volume=NAME`},
		{"mount.lcfs", "team /mnt", `"team" names no cluster: `},
		{"mount.lcfs", "a:/", "expected what to mount, and where"},
		{"umount.fuse.lcfs", "/mnt -n", "umount --verbose=false -- /mnt"},
	} {
		got, err := helpers[c.name](strings.Fields(c.args))
		if err != nil {
			got = []string{err.Error()}
		}
		if said := strings.Join(got, " "); said != c.want && (err == nil || !strings.HasPrefix(said, c.want)) {
			t.Errorf("%s %s\n got %s\nwant %s", c.name, c.args, said, c.want)
		}
	}
}

// TestTableOptions takes options as they stand in /etc/fstab: those for the kernel, those for
// others, which mean nothing here, and the settings of lcfs mount.
func TestTableOptions(t *testing.T) {
	set := func(args ...string) (*mountOptions, error) {
		o, cmd := &mountOptions{}, mountCommand()
		cmd.ResetFlags()
		o.declareFlags(cmd)
		return o, cmd.ParseFlags(args)
	}
	o, err := set("-o", `defaults,_netdev,nofail,user=joe,x-systemd.automount,X-mount.mkdir,comment=a,ro,noexec,noatime,`+
		`context="a:b:c0,c1",memory_limit=512M,state-dir=/keys,wait=5m,allow_other`)
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"noexec", "noatime", `context="a:b:c0,c1"`}; !slices.Equal(o.Show.Kernel, want) {
		t.Errorf("the kernel gets %q, want %q", o.Show.Kernel, want)
	}
	if !o.Show.ReadOnly || o.memory != "512M" || o.stateDir != "/keys" || o.Wait.Minutes() != 5 || !o.Show.Others {
		t.Errorf("the settings are %+v", o)
	}
	for option, want := range map[string]string{
		"colour=red": `there is no option "colour"`, "ready-fd=3": `there is no option "ready-fd"`,
		"zone": "zone wants a value: zone=…", "replicas=many": `replicas cannot be "many": must be an integer`,
	} {
		if _, err := set("-o", "rw,"+option); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", option, err, want)
		}
	}
	if _, err := set("--sloppy", "-o", "colour=red"); err != nil {
		t.Errorf("mount -s: %v", err)
	}
}
