// Package machine starts whole Debian machines for tests, each with its own systemd, and a network
// between them:
//
//	machines := machine.Start(t, machine.Config{
//		Names:    []string{"a", "b"},
//		Packages: []string{"samba"},
//	})
//	machines[0].WriteFile(t, "/root/greeting", []byte("hello"))
//	machines[1].Run(t, "getent hosts a")
//	machines[1].Reboot(t)
//
// A machine is a set of namespaces. It ends with its test, or with the test's process, however that
// process ends. A machine leaves nothing behind, because the files that it changes are in memory.
// The machines reach one another by name, and reach nothing else. Their network is not visible on
// the host.
//
// The package builds a Debian image once for each release and list of packages, and keeps it
// unchanged in ${XDG_CACHE_HOME:-$HOME/.cache}/lcfs-tools/debian-…. Root may remove the image while
// no test runs. The next test then builds a new image with current packages.
package machine
