// Package election repeats a call to the masters while they elect a leader.
//
// The package has no goroutines and no locks.
package election
