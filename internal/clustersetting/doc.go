// Package clustersetting has the one table of the settings that the masters keep (table.go). The
// leader checks and lists the settings by this table, the masters' state takes the defaults from
// it, and 'lcfs set' takes its help, its hints and its warnings.
//
// The table never changes after the start. The package has no goroutines and no locks.
package clustersetting
