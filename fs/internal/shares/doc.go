// Package shares keeps one user of a mount from using up what all its users share: locks, waiting
// lock requests, handles, buffered listings and dirty bytes. Each of these has a Pool.
//
// # The rule
//
// A Party is one user in one project. It gets more of a pool only while it holds less than is still
// free. So it can fill half of an empty pool, the next party half of the rest, and so on. This
// needs no list of the parties, and reserves nothing for parties that want nothing.
//
// A pod may act as any number of users, and a user may work in any number of projects. So each
// project, and each user, must also leave a sixteenth of what the others have left.
//
// A mount cannot always tell the user, for example in another pid namespace. All such users of a
// project are one party, and the rule for users does not hold for them.
//
// # Goroutines and locks
//
// A Pool is safe for concurrent use. Its lock is taken after all other locks. No method blocks.
package shares
