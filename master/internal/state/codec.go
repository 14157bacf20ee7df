package state

import (
	"encoding/binary"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

// version is the first byte of every row and command of this package. Rows of package meta have
// their own version.
const version = 1

var be = binary.BigEndian

// codec writes or reads a record field by field. One method lists a record's fields for both
// directions, so that writer and reader cannot differ.
type codec struct {
	out     []byte
	in      fields.Reader
	reading bool
}

// record is a row or command that lists its fields for a codec.
type record interface{ fields(c *codec) }

// encodeRecord appends the version byte and r's fields to dst.
func encodeRecord(dst []byte, r record) []byte {
	c := codec{out: append(dst, version)}
	r.fields(&c)
	return c.out
}

// decodeRecord reads all of b into r. Kinds Corrupt and VersionMismatch.
func decodeRecord(b []byte, r record) error {
	const op = "read state row"
	if len(b) == 0 {
		return lcfs.Errorf(op, lcfs.Corrupt, "empty %T", r)
	}
	if b[0] != version {
		return lcfs.Errorf(op, lcfs.VersionMismatch, "%T has version %d, this lcfs knows %d", r, b[0], version)
	}
	c := codec{in: fields.Read(b[1:]), reading: true}
	if r.fields(&c); !c.in.Done() {
		return lcfs.Errorf(op, lcfs.Corrupt, "%T: length does not fit", r)
	}
	return nil
}

// hasOptionalField reports whether an optional field at the end of a record is present. A writer
// passes whether the field has a value.
func (c *codec) hasOptionalField(says bool) bool {
	if c.reading {
		return len(c.in.Rest()) > 0
	}
	return says
}

func u8Field[T ~uint8](c *codec, p *T) {
	if !c.reading {
		c.out = append(c.out, uint8(*p))
	} else {
		*p = T(c.in.U8())
	}
}

func u16Field[T ~uint16](c *codec, p *T) {
	if !c.reading {
		c.out = be.AppendUint16(c.out, uint16(*p))
	} else {
		*p = T(c.in.U16())
	}
}

func u32Field[T ~uint32](c *codec, p *T) {
	if !c.reading {
		c.out = be.AppendUint32(c.out, uint32(*p))
	} else {
		*p = T(c.in.U32())
	}
}

func u64Field[T ~uint64 | ~int64](c *codec, p *T) {
	if !c.reading {
		c.out = be.AppendUint64(c.out, uint64(*p))
	} else {
		*p = T(c.in.U64())
	}
}

func (c *codec) boolField(p *bool) {
	var v uint8
	if *p {
		v = 1
	}
	u8Field(c, &v)
	if c.reading {
		if *p = v == 1; v > 1 {
			c.in.Fail()
		}
	}
}

// arrayField writes or reads a byte array.
func (c *codec) arrayField(p []byte) {
	if !c.reading {
		c.out = append(c.out, p...)
	} else {
		c.in.Fixed(p)
	}
}

// bytesField writes or reads a byte string with a u32 length.
func (c *codec) bytesField(p *[]byte) {
	n := uint32(len(*p))
	u32Field(c, &n)
	if !c.reading {
		c.out = append(c.out, *p...)
	} else if *p = nil; n > 0 {
		*p = c.in.Take(int(n))
	}
}

// stringField writes or reads a text with a u16 length. It cuts a text that is longer than maxText.
func stringField[T ~string](c *codec, p *T) {
	n := uint16(min(len(*p), maxText))
	u16Field(c, &n)
	if !c.reading {
		c.out = append(c.out, (*p)[:n]...)
	} else if n > maxText { // no release has written that
		c.in.Fail()
	} else {
		*p = T(c.in.Take(int(n)))
	}
}

const maxText = 4096 // bytes of a text in a row; longer ones are cut

// listField writes or reads a u32 count and the elements, each at least one byte long.
func listField[T any](c *codec, p *[]T, each func(*T)) {
	if !c.reading {
		c.out = be.AppendUint32(c.out, uint32(len(*p)))
	} else if n := c.in.Count(1); n > 0 {
		*p = make([]T, n)
	} else {
		*p = nil
	}
	for i := range *p {
		if each(&(*p)[i]); c.in.Failed() {
			return
		}
	}
}
