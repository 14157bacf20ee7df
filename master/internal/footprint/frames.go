package footprint

// frameScanner follows the HTTP/2 frames that a master writes to one connection (RFC 9113, section
// 4.1). Only the bytes of DATA frames are answers. A peer can make the master write any number of
// other frames, for example with pings, while it accepts no answer.
type frameScanner struct {
	header [9]byte // of the present frame
	have   int     // bytes of the next header
	left   int     // bytes of the present frame's payload
}

// countDataBytes returns how many bytes of b, the next ones on the connection, are the payload of
// DATA frames.
func (f *frameScanner) countDataBytes(b []byte) (data int) {
	const typeAt, typeData = 3, 0
	for len(b) > 0 {
		n := min(f.left, len(b))
		if n == 0 {
			n = copy(f.header[f.have:], b)
			if f.have += n; f.have == len(f.header) {
				f.have, f.left = 0, int(f.header[0])<<16|int(f.header[1])<<8|int(f.header[2])
			}
		} else if f.left -= n; f.header[typeAt] == typeData {
			data += n
		}
		b = b[n:]
	}
	return data
}
