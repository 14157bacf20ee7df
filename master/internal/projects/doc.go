// Package projects describes the projects in the masters' state. df, lcfs project list, the
// metrics and the web page all get their numbers here. The package has no goroutine and no lock.
package projects
