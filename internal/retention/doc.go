// Package retention decides which snapshots and which offsite copies stay. A rule counts the
// periods that have any, so neither a pause nor a clock that jumps empties the list.
package retention
