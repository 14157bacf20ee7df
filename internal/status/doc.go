// Package status has the one description of a cluster's condition. The leader fills a Cluster, and
// every report reads it: `lcfs status` as text and as JSON, the metrics, the events and the
// dashboard.
//
// The JSON names are a contract (docs/reference/scripting.md): add fields, never rename them. A
// field with the name "-" stays on the leader. The command may talk to an older master, so it must
// read a missing field as unknown.
//
// A new fact touches three files: its field here; the file that fills it; and the report that shows
// it, such as admincmd/status.go. These files fill a Cluster:
//
//	Master       master/internal/local/probe.go
//	Chunkserver  master/internal/chunkservers/status.go
//	their hosts  master/internal/local/hosts.go
//	Space        master/internal/replicas/freespace_status.go
//	Zone         master/internal/replicas/spread.go
//	Watcher      master/internal/report/notes.go
//	Mount        master/internal/mounts/status.go
//	Project      master/internal/projects/projects.go
//	Reason       master/internal/report/health.go
//	Upgrade      upgrade.go here, on the leader and again in the command
//	all others   master/internal/report/reporter.go
//
// The package has plain data only: no goroutines and no locks.
package status
