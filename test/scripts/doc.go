// Package scripts tests how scripts/lib.sh gets Go and other tools. The programs go, sudo and
// apt-get are stand-ins, and the proxy of modules is on loopback.
package scripts
