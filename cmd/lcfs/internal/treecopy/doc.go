// Package trees copies directories within a mount, and brings back what they had in a snapshot. It
// uses nothing but system calls, so whoever may read and write files may do this with them.
//
// Bytes are shared (copy_file_range). Everything else is made as it was: names, hard links, holes,
// times, modes, access control lists and other extended attributes, and owners as far as the user
// may give files away.
//
// A path is looked up once. From then on a Dir holds each directory open, and names in it are
// reached through that. A file or directory is only opened if it is still the one that was looked
// at: who can change the tree meanwhile cannot lead a copy by root elsewhere.
//
// What cannot be copied is told to Copier.Failed, and the rest goes on. Copies of several files run
// beside one another, as each mostly waits for the mount.
package treecopy
