// Package outage shows that real programs outlast 60 s without masters, and 60 s without
// chunkservers. PostgreSQL under pgbench, git clone, make -j4 and rsync work side by side in one
// mount, as an ordinary user (programs_test.go, postgres_test.go). A second mount prepares their
// input, so that the first one has none of it in a cache. The second mount also checks the results.
//
// The servers first hang, so that requests are under way, and are then killed (outage_test.go).
//
// A program must be in the middle of its work at that moment, however fast or busy the machine is.
// So it runs the command gate there, which returns once the servers hang. The rest of its work
// needs the servers, and the test fails if the program ends without them. pgbench has no gate: it
// works all the time, and its history must show the pause.
//
// Two servers of PostgreSQL run, and get a reload in the outage. Further sessions have a
// statement_timeout; their statements may fail, but only with that timeout, and then without an
// effect.
package outage
