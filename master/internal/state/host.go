package state

import "lcfs/pkg/lcfs"

// hostOption is the name of the option that has the name of a server's machine.
func hostOption(id lcfs.ServerID) string { return "host " + string(id) }

// SetHost returns the command that stores the name of a server's machine. It needs Release2.
func SetHost(id lcfs.ServerID, host string) Command {
	return &SetOption{Name: hostOption(id), Value: host}
}

// Host returns the name of the machine on which a server ran last, or "".
func (v *View) Host(id lcfs.ServerID) string { return v.Option(hostOption(id)) }
