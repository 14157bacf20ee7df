// Package top tests 'lcfs top', the locks in 'lcfs info' and the rivals in 'lcfs status', on real
// clusters. Each test makes programs wait for one cause, and samples until the report names it.
package top
