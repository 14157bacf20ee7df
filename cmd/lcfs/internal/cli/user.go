package cli

import (
	"os"
	"os/user"
	"strconv"
)

// IsRoot reports whether root runs this program. Root uses the machine's directories; other users
// use their own.
func IsRoot() bool { return os.Geteuid() == 0 }

// UserName returns a user's name, or the number if there is none.
func UserName(uid int) string {
	id := strconv.Itoa(uid)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return "user " + id
}
