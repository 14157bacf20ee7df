// Package installed tests the Debian package of lcfs as its users run it: on three machines, each
// with a clean Debian and its own systemd. The machines are namespaces that end with the test.
package installed
