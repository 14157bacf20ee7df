// Package report gathers the condition of the cluster and shows it to operators and their tools.
//
// Only the leader knows the condition. Its Reporter fills one status.Cluster (reporter.go,
// repair.go, projects.go) and derives the health with its reasons (health.go, dead.go, full.go,
// zones.go, coding.go, forecast.go). A remedy names a command only if the command can succeed now.
// A full project is no fault of the cluster. All reports read that value:
//
//   - `lcfs status` gets it as JSON from package admin;
//   - clustermetrics.go turns it into the metrics lcfs_cluster_…;
//   - observer.go hands it to package events;
//   - page.go hands it to package dashboard.
//
// A master that cannot ask a leader reports on the masters, and calls the rest unknown
// (leaderless.go). So does a new leader for the chunkservers that have yet to report
// (unreported.go). Every master serves its own metrics (metrics.go) and the dashboard (web.go).
//
// HEALTHY means that the cluster survives now what its layout is meant to survive. A reason that
// leaves it HEALTHY is a hint. A hint calls for help if it has a topic. Give it one if the operator
// has to act, and the hint ends once they have. Each alert in deploy/monitoring has such a reason,
// or an exception in TestAlertsCallForHelp.
//
// A chunk that has lost a replica, or was opened with too few, counts in the health at once. A
// chunk that only wants more replicas than before is a hint until its repair is overdue (see
// state.View.IsRaised). Otherwise a job that moves files between projects would keep the cluster AT
// RISK, and hide real trouble. A leader of 0.6 counts all such chunks at once.
//
// Findings about a further volume are notes, and never change the health (volumes_notes.go).
// Confine cuts a status down to what the members of one volume may see (volumes.go).
//
// The Reporter also passes notes between the watchers of `lcfs notify` (notes.go). The package
// changes nothing in the cluster.
//
// # Goroutines and locks
//
// The Reporter's goroutines end with the term: one asks the other masters every ten seconds, and
// one at a time refreshes the cached status. Web.Run ends with its context. The cache, the
// forecast and the notes have a lock each, and never hold two.
package report
