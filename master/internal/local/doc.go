// Package local describes the master that runs in this process: its name, address, directory, state
// and log. It also tells where the other masters are, and asks them about their condition.
//
// A local.Master lasts as long as the master runs, whether the master leads or not. Package term is
// the counterpart for the time in which it leads.
//
// # Addresses
//
// An address is a hint, and the certificate decides who has answered. A connection for raft and Ask
// name the master that they want, and fail if another one answers.
//
// A master that misses a peer searches (search.go): it calls all addresses that the state has, that
// the operator has given, or that other masters have passed on. Each call and each answer passes on
// the sender's address, those of its peers, and the operator's. The calls also find a leader that
// cannot connect to this master, and show that leader that this master runs.
//
// If a master answers elsewhere, but not at its address in the state, the address book (book.go)
// has the other address until the state changes. The book lives in memory: a master that has moved
// registers with the leader, which records the address in the state.
//
//   - A wrong or old hint costs one failed call in each round. No master passes on a hint that it
//     has only heard, so such hints die out.
//   - If a copy of a master's directory runs, too, the process at the address in the state goes
//     first. The book has no master for which two processes answer.
//   - The search ignores a master that has left, and one of another incarnation, which may be the
//     trial of a backup.
//
// The functions that ask several masters start a goroutine for each, and wait for them (call.go).
// Locks are held for map operations only.
package local
