// Package dashboard serves the web page of a master. The page shows the health of the cluster,
// its machines, mounts and history. The folder web has its files, which are all inside the program.
// The script asks this master for JSON every two seconds, and loads nothing from elsewhere.
//
// That JSON changes with the script, so programs should use `lcfs status --json`.
//
// Handler only shows: no request changes anything. The files hold no facts about the cluster,
// so anybody may load them. Two kinds of browser get the JSON:
//
//   - Without TLS, a browser on this machine, as with /metrics. The URL must have an address or
//     localhost; otherwise any web site could point its own name at this machine and read the JSON.
//   - With TLS, a browser that has opened a link from `lcfs dashboard` (see Key).
//
// The script treats names that users chose (mount points, hosts, snapshots, labels) as
// text, never as HTML. The page's content security policy makes the browser enforce that.
package dashboard
