// Package api uses all Go names that docs/reference/go.md promises, so a change that would break
// such a program does not compile. A name of a release leaves these files only with an upgrade step
// in the changelog.
package api
