package wire

import "lcfs/pkg/erasure"

// Erasure returns the code for package erasure. It is the zero Code if c is nil or does not fit a
// chunk of this length.
func (c *Code) Erasure(length uint32) erasure.Code {
	code := erasure.Code{Data: uint8(min(c.GetData(), 255)), Parity: uint8(min(c.GetParity(), 255))}
	if !code.Fits(length) {
		return erasure.Code{}
	}
	return code
}
