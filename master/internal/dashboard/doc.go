// Package page is what a master shows to people who would rather look than type: how the cluster
// is, what happened, and what is being done about it. One HTML page, one stylesheet and one script,
// all in the program; the script asks for JSON every two seconds, from nowhere else.
//
// That JSON changes with the script: programs use `lcfs status --json`.
//
// Handler serves it. It only shows: there is no request that changes anything. Who gets the page
// itself is of no matter, as nothing of the cluster is in it. Who gets the JSON:
//
//   - without TLS, whoever is on this machine, as with /metrics, and asks for an address and not
//     for a name: else any site that he visits could have its own name lead here, and read along;
//   - with TLS, who has opened a link that `lcfs dashboard` has printed, see Key.
//
// What people have named (mount points, hosts, snapshots) is text for the script, never HTML; the
// policy that goes with the page has the browser refuse anything else.
package dashboard
