package mountcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/user"
	"path"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/fs"
)

// The search for a writable place ends at these limits.
const (
	searchedNames = 500
	searchTime    = 2 * time.Second
)

// warnIfUnwritable tells a user who can write nowhere in a new mount how to get a directory. If the
// volume is too large to search, only the first mount of an invited machine warns.
func (o *mountOptions) warnIfUnwritable(cmd *cobra.Command) {
	if cli.IsRoot() || o.Show.ReadOnly || o.isCopy() {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), searchTime)
	defer cancel()
	warning, _ := cli.UntilInterrupted(ctx, func() (string, error) { // the servers may hang
		var top unix.Stat_t
		found, isComplete := findWritable(o.point)
		switch {
		case found || !isComplete && !o.isInvited || unix.Stat(o.point, &top) != nil:
			return "", nil
		case isComplete:
			return "you can write nowhere in " + o.point + "; " + o.adviseDirectory(top.Uid), nil
		}
		return "you cannot write in the upper directories of " + o.point + "; " + o.adviseDirectory(top.Uid), nil
	})
	if warning != "" {
		cli.PrintWarning(cmd, "%s", warning)
	}
}

// findWritable searches a tree from its top down, until the permissions of a name allow writing.
func findWritable(top string) (found, isComplete bool) {
	names, isComplete := []string{top}, true
	for i := 0; i < len(names); i++ {
		if err := unix.Access(names[i], unix.W_OK); err != unix.EACCES && err != unix.ENOENT {
			return true, true // also if the key only reads
		}
		dir, err := os.OpenFile(names[i], os.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			continue
		}
		entries, _ := dir.ReadDir(searchedNames + 1 - len(names)) // an error only ends the listing
		dir.Close()
		for _, e := range entries {
			if len(names) == searchedNames {
				isComplete = false
			} else if e.IsDir() || e.Type().IsRegular() {
				names = append(names, path.Join(names[i], e.Name()))
			}
		}
	}
	return false, isComplete
}

// adviseDirectory says how this user gets a directory below a top that has another owner.
func (o *mountOptions) adviseDirectory(owner uint32) string {
	owners := o.Show.Owners
	if stored, err := fs.ReadOwners(o.identityDir); o.identityDir != "" && err == nil {
		owners = stored.WithMaps(owners.MapUsers, owners.MapGroups)
	}
	if owners.IsPerson {
		return "run " + cli.QuoteCommand("chmod u+w", o.point)
	}
	uid, gid := owners.MapUsers.Stored(uint32(os.Geteuid())), owners.MapGroups.Stored(uint32(os.Getegid()))
	name := os.Getenv("USER")
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	dir := path.Join("MOUNTPOINT", o.Show.Subdir, cmp.Or(name, "home"))
	if owner == 0 {
		return fmt.Sprintf("on a machine where root has mounted the volume, run %s; for a team, see "+
			"'Sharing a directory' in docs/04-mounts.md",
			cli.QuoteCommand(fmt.Sprintf("sudo install -d -o %d -g %d", uid, gid), dir))
	}
	stored := owners.MapUsers.Stored(owner)
	return fmt.Sprintf("if you are the user %d on other machines, mount with --map-user %[1]d:%d; else ask that user "+
		"to run %s", stored, os.Geteuid(), cli.QuoteCommand("install -d -m 1777", path.Join(path.Dir(dir), "public")))
}
