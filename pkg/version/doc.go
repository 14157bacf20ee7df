// Package version names the build of this program, and orders the builds that peers report.
//
// A version is one word: the release, then the time (UTC) and name of the commit, as in
// 0.4+git20261228.072405.1a2b3c4d. Uncommitted changes add ".dirty". A build without git has only
// the release. Packages have the same version: dpkg and rpm order it as IsOlder does.
//
// Versions are for people. A peer may report any version, so no process acts on one.
//
// The package has no goroutines and no locks.
package version
