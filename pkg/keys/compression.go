package keys

import (
	"encoding/binary"
	"slices"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

// MaxCompressionRules is the most rules that a keyring can hold.
const MaxCompressionRules = 2500

// CompressionRule turns compression on or off for the files below a directory. The innermost rule
// holds, and without any rule compression is off. The rules stand in the keyring because compressed
// lengths tell the servers something about the content: only the root key may allow that.
type CompressionRule struct {
	Dir lcfs.Ino // for reports; mounts go by FID
	FID lcfs.FID
	On  bool
}

// compression holds a keyring's rules. They are stored in a field that earlier releases keep and
// ignore: the wrapped key of the epoch before the first.
type compression struct {
	changes uint64 // how often the rules have changed
	rules   []CompressionRule
	// A rule is on, or has been. The keyring then has compressedVersion, which earlier releases
	// refuse: they cannot read compressed extents.
	used bool
}

// merge returns the later rules of two histories. If both have as many changes, those of other win.
func (c *compression) merge(other compression) compression {
	used := c.used || other.used
	if c.changes > other.changes {
		other = *c
	}
	other.used = used
	return other
}

func (c *compression) encode() []byte {
	if c.changes == 0 {
		return nil
	}
	b := binary.BigEndian.AppendUint64(nil, c.changes)
	for _, r := range c.rules {
		b = append(append(binary.BigEndian.AppendUint64(b, uint64(r.Dir)), r.FID[:]...), 0)
		if r.On {
			b[len(b)-1] = 1
		}
	}
	return b
}

// decode reports whether b is well formed.
func (c *compression) decode(b []byte) bool {
	if len(b) == 0 {
		return true
	}
	r := fields.Read(b)
	for c.changes = r.U64(); !r.Done() && !r.Failed(); {
		rule := CompressionRule{Dir: lcfs.Ino(r.U64())}
		r.Fixed(rule.FID[:])
		on := r.U8()
		if rule.On = on == 1; on > 1 || rule.On && !c.used {
			return false
		}
		c.rules = append(c.rules, rule)
	}
	return !r.Failed() && c.changes > 0
}

// CompressionRules returns a copy of the rules.
func (k *Keyring) CompressionRules() []CompressionRule { return slices.Clone(k.compression.rules) }

// HasUsedCompression reports whether the volume may have compressed extents: a rule is on, or has
// been.
func (k *Keyring) HasUsedCompression() bool { return k.compression.used }

// HasHadCompressionRules reports whether the volume has a rule, on or off, or has ever had one.
func (k *Keyring) HasHadCompressionRules() bool { return k.compression.changes > 0 }

// SetCompressionRules returns the next keyring, which has these rules. Kinds: NotPermitted without
// the root key; Limit for too many rules; Unsupported for a volume with an unusual block size.
func (k *Keyring) SetCompressionRules(root *Identity, rules []CompressionRule) (*Keyring, error) {
	const op = "change the rules for compression"
	isOn := slices.ContainsFunc(rules, func(r CompressionRule) bool { return r.On })
	switch {
	case len(rules) > MaxCompressionRules:
		return nil, lcfs.Errorf(op, lcfs.Limit, "a volume has at most %d rules for compression", MaxCompressionRules).
			WithRemedy("give the rule to a project around several others, and those '--compress default'")
	case isOn && k.params.BlockSize != lcfs.BlockSize:
		return nil, lcfs.Errorf(op, lcfs.Unsupported, "the volume has blocks of %d bytes, and compression needs %d",
			k.params.BlockSize, lcfs.BlockSize).WithRemedy("copy the files into a new volume")
	}
	return k.deriveNext(op, root, func(next *Keyring, _ keySet) error {
		next.compression = compression{k.compression.changes + 1, slices.Clone(rules), k.compression.used || isOn}
		return nil
	})
}

// compressionRules holds the rules of an unlocked keyring.
type compressionRules struct {
	byDir    map[lcfs.FID]bool
	anywhere bool // some rule is on
	all      bool // the root's rule is on, and none is off
}

func (k *Keyring) indexCompressionRules() (c compressionRules) {
	c.byDir = map[lcfs.FID]bool{}
	off := false
	for _, r := range k.compression.rules {
		c.byDir[r.FID], c.anywhere, off = r.On, c.anywhere || r.On, off || !r.On
	}
	c.all = c.byDir[k.RootFID()] && !off
	return c
}

// CompressionEverywhere returns the rule for all files of the volume, if they have the same.
func (r *Ring) CompressionEverywhere() (on, same bool) {
	c := &r.now.Load().compression
	return c.all, c.all || !c.anywhere
}

// CompressionBelow returns the rule of a directory, if the directory has one of its own.
func (r *Ring) CompressionBelow(dir lcfs.FID) (on, hasRule bool) {
	on, hasRule = r.now.Load().compression.byDir[dir]
	return on, hasRule
}
