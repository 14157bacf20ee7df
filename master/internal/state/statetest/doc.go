// Package statetest fills a master's state with as many files, chunks, servers and sessions as a
// test needs, without running the commands. Rows, indexes and totals are the same as the commands
// would produce (TestFill).
//
// By default the files are not sealed and their top directory has no name, so mounts cannot read
// them. With Size.Keys, mounts find them in the directory "made".
package statetest
