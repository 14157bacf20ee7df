// Package s3 starts a real S3 server for a test: versitygw, with versions, object lock, users and
// bucket policies. The first use on a machine builds the program.
package s3
