// Package volumecmd has the commands with which the operator manages further volumes.
package volumecmd
