// Package top has the report that a mount makes for 'lcfs top', and the locks that it lists for
// 'lcfs info'. The JSON of these types is the output of the two commands.
//
// The mount and the command exchange the types in gob, which keeps names that are not UTF-8. The
// two may be of different releases, so a field keeps its name and its type. The limits of this
// package keep each answer within the 64 KiB of an extended attribute.
package top
