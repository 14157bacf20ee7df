package fs

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"lcfs/internal/keydir"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// Owners says how the user of a key directory sees and stores the owners of files. The fields are
// those of Config. With the zero value, the volume and the machine have the same ids.
type Owners struct {
	IsPerson  bool  `json:"person,omitempty"`
	MapUsers  IDMap `json:"map_users,omitempty"`
	MapGroups IDMap `json:"map_groups,omitempty"`
}

// HasMaps reports whether some owners appear with other ids.
func (o Owners) HasMaps() bool { return len(o.MapUsers)+len(o.MapGroups) > 0 }

// WithMaps returns o with each of these maps that is not empty. A person has no maps.
func (o Owners) WithMaps(users, groups IDMap) Owners {
	if o.IsPerson {
		return Owners{IsPerson: true}
	}
	if len(users) > 0 {
		o.MapUsers = users
	}
	if len(groups) > 0 {
		o.MapGroups = groups
	}
	return o
}

// ReadOwners returns the Owners of a key directory, which are zero unless Save has stored others.
// A damaged record is an error, because a guess would give one user's files to another.
func ReadOwners(dir string) (o Owners, err error) {
	path := filepath.Join(dir, keydir.OwnersFile)
	text, err := disk.ReadSmall(path)
	if errors.Is(err, os.ErrNotExist) {
		return o, nil
	}
	if err == nil {
		record := json.NewDecoder(bytes.NewReader(text))
		record.DisallowUnknownFields() // a later release may have a further way to treat owners
		err = record.Decode(&o)
	}
	if err = cmp.Or(err, o.MapUsers.Check(), o.MapGroups.Check()); err != nil {
		return Owners{}, lcfs.Errorf("use key directory", lcfs.Invalid, "%s does not say how to treat owners: %w", path,
			err).WithRemedy("put the right file back, or remove it and join again with a new invitation")
	}
	return o, nil
}

// Save stores o in a key directory, for all later mounts and programs.
func (o Owners) Save(dir string) error {
	path := filepath.Join(dir, keydir.OwnersFile)
	if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) && !o.IsPerson && !o.HasMaps() {
		return nil
	}
	text, _ := json.Marshal(o) // it has only numbers
	text = append(text, '\n')
	if old, _ := disk.ReadSmall(path); bytes.Equal(old, text) { // a full disk must not prevent a mount
		return nil
	}
	if err := disk.MkdirAll(dir); err != nil {
		return err
	}
	return disk.Replace(path, text)
}
