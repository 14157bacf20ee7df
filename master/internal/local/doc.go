// Package local describes the master that runs in this process: its name, address, directory, state
// and log. It also tells where the other masters are, and asks them about their condition.
//
// A local.Master lasts as long as the master runs, whether the master leads or not. Package term is
// the counterpart for the time in which it leads.
//
// The package has no locks. ProbeMasters starts a goroutine for each other master and waits for
// them.
package local
