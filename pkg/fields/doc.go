// Package fields reads and writes the fields of lcfs's records: big-endian integers, arrays, and
// byte strings with a length prefix. The package that owns a record defines its layout, its version
// and its errors.
package fields
