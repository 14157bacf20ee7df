package state

import (
	"cmp"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/pkg/lcfs"
)

// setOption stores an option. An empty value deletes the row, which restores the default.
func (t *tx) setOption(k *SetOption) *Result {
	if k.Name == "" || len(k.Name) > maxText || len(k.Value) > maxText {
		return refuseCommand(lcfs.Invalid, "not an option")
	}
	if k.Value == "" {
		t.del(tableKey(tOption, []byte(k.Name)))
	} else {
		t.putRecord(tableKey(tOption, []byte(k.Name)), k)
	}
	return &Result{}
}

// Options returns the values of all options whose names begin with prefix, by name.
func (v *View) Options(prefix string) map[string]string {
	values := map[string]string{}
	for _, o := range readAllRows(v.r, tableKey(tOption, []byte(prefix)), parseRecord[SetOption]) {
		values[o.Name] = o.Value
	}
	return values
}

// Option returns the value that SetOption has stored under a name, or "".
func (v *View) Option(name string) string {
	o, _ := readRow(v.r, tableKey(tOption, []byte(name)), parseRecord[SetOption])
	return o.Value
}

// Setting returns the value of a setting that is stored as an option, or else its default.
func (v *View) Setting(s *clustersetting.Setting) string {
	return cmp.Or(v.Option(s.Name), s.DefaultValue())
}

// TimeSetting is Setting for a length of time.
func (v *View) TimeSetting(s *clustersetting.Setting) time.Duration {
	if d, err := time.ParseDuration(v.Option(s.Name)); err == nil {
		return d
	}
	return s.Default
}

// hostOption is the name of the option that has the name of a server's machine.
func hostOption(id lcfs.ServerID) string { return "host " + string(id) }

// SetHost returns the command that stores the name of a server's machine. It needs WithSnapshots.
func SetHost(id lcfs.ServerID, host string) Command {
	return &SetOption{Name: hostOption(id), Value: host}
}

// Host returns the name of the machine on which a server ran last, or "".
func (v *View) Host(id lcfs.ServerID) string { return v.Option(hostOption(id)) }
