package fs

import (
	"context"
	"slices"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// Compression is the rule of a project or a volume for compressing new bytes.
type Compression string

// The values of Compression. Compressed lengths tell the servers something about the content; see
// docs/14-security.md.
const (
	CompressionOn      Compression = "on"
	CompressionOff     Compression = "off"
	CompressionDefault Compression = "default" // as outside the project; off for a volume
)

// SetCompression sets the rule for the files below dir, which is the volume's root or the top of a
// project. The rule belongs to the directory, and outlasts DeleteProject. Kinds:
//   - NotPermitted: the rule would change, and this member lacks the key that made the volume.
//   - NotFound: the directory is removed.
//   - Invalid: c has another value than the three constants.
func (v *Volume) SetCompression(ctx context.Context, dir lcfs.Ino, c Compression) error {
	if c != CompressionOn && c != CompressionOff && c != CompressionDefault {
		return lcfs.Errorf(opCompression, lcfs.Invalid, "%.40q is not on, off or default", c)
	}
	// A restore drops the rules that are on, but counts no change. So "off" always counts as one,
	// or this machine would still accept the earlier keyring.
	repeatsOff := c == CompressionOff && v.Keyring().HasUsedCompression() && v.cfg.Keys.HasRoot()
	if dir == v.RootIno() && c == CompressionOff {
		c = CompressionDefault
	}
	dirs := []lcfs.Ino{dir}
	for _, r := range v.Keyring().CompressionRules() {
		dirs = append(dirs, r.Dir)
	}
	attrs, err := v.ops.Attrs(ctx, dirs)
	if err != nil {
		return err
	}
	top := attrs[dir]
	switch {
	case !top.IsDir() || top.Nlink == 0:
		return lcfs.Errorf(opCompression, lcfs.NotFound, "the directory is removed")
	case ruleOf(v.Keyring(), top.FID) == c && !repeatsOff:
		return nil
	case !v.cfg.Keys.HasRoot():
		return lcfs.Errorf(opCompression, lcfs.NotPermitted, "only the key that made the volume can change a rule "+
			"for compression").WithRemedy("run the command on the machine that made the volume")
	}
	_ = v.ops.Persist(ctx) // earlier bytes keep the old rule; programs get the error of a loss
	return v.changeKeyring(ctx, func(k *keys.Keyring) (*keys.Keyring, error) {
		// Rules of removed directories go. The masters could feign a removal, so a rule that is off
		// goes only when the keyring has no other room.
		isFull := len(k.CompressionRules()) >= keys.MaxCompressionRules
		rules := slices.DeleteFunc(k.CompressionRules(), func(r keys.CompressionRule) bool {
			return r.FID == top.FID || (r.On || isFull) && slices.Contains(dirs, r.Dir) && attrs[r.Dir].Nlink == 0
		})
		if c != CompressionDefault {
			rules = append(rules, keys.CompressionRule{Dir: dir, FID: top.FID, On: c == CompressionOn})
		}
		return k.SetCompressionRules(v.cfg.Keys, rules)
	})
}

const opCompression = "change the rule for compression"

// ruleOf returns the rule that a directory has of its own.
func ruleOf(k *keys.Keyring, dir lcfs.FID) Compression {
	for _, r := range k.CompressionRules() {
		if r.FID == dir {
			return map[bool]Compression{true: CompressionOn, false: CompressionOff}[r.On]
		}
	}
	return CompressionDefault
}
