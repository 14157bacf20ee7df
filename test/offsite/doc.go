// Package offsite tests offsite copies with real processes, directories and a real S3 server: runs,
// checks, restores, fetches and mounted copies.
package offsite
