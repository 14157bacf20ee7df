// Package units reads and writes the quantities that people type and read: sizes, counts, lengths
// of time, and switches. Every flag and setting uses these parsers, so a spelling that works in one
// place works in all. They ignore letter case and surrounding spaces; the caller checks the range.
package units
