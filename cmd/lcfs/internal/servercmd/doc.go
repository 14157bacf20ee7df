// Package servercmd has the commands that set up, run, back up and restore servers: cluster,
// master, chunkserver, backup and restore.
package servercmd
