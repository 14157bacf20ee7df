// Package local describes the master that runs in this process: its name, address, directory, state
// and log. It also tells where the other masters are, and asks them about their condition.
//
// A local.Master lasts as long as the master runs, whether the master leads or not. Package term is
// the counterpart for the time in which it leads.
//
// A master that knows no leader calls the other masters every second (search.go). The calls find a
// leader that cannot connect to this master, and show that leader that this master runs.
//
// ProbeMasters, AskVersions, FindLeader and AskForOriginal start a goroutine for each master and
// wait for them (call.go). Locks are held for map operations only.
package local
