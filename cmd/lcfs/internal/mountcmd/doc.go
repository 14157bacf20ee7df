// Package mountcmd has the commands mount and umount, and the programs that mount(8) and systemd
// call under other names.
package mountcmd
