// Package workload has programs that work with files at random. Each program keeps a model of the
// content that must exist afterwards, also after a power cut. Other tests run these programs on
// mounts while they break servers.
package workload
