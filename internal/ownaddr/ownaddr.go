package ownaddr

import (
	"net"
	"os"
	"slices"
	"strings"
)

const loopback = "127.0.0.1"

// Default returns this machine's address on the default route. Without a default route it returns
// the first global address, and without that the loopback address.
func Default() string {
	if host, ok := sourceAddressFor("192.0.2.1:9"); ok { // an address for documentation (RFC 5737)
		return host
	}
	all, _ := net.InterfaceAddrs()
	for _, addr := range all {
		if n, ok := addr.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return loopback
}

// Toward returns the address from which this machine talks to the first peer (HOST:PORT) that has a
// route. Without such a peer it returns the loopback address.
func Toward(peers []string) string {
	for _, peer := range peers {
		if host, ok := sourceAddressFor(peer); ok {
			return host
		}
	}
	return loopback
}

func sourceAddressFor(peer string) (host string, ok bool) {
	conn, err := net.Dial("udp", peer)
	if err != nil {
		return "", false
	}
	defer conn.Close()
	host, _, err = net.SplitHostPort(conn.LocalAddr().String())
	return host, err == nil
}

// IsAmong reports whether one of the peers (HOST:PORT) has an address or the name of this machine.
// It asks no name server.
func IsAmong(peers []string) bool {
	own := map[string]bool{"localhost": true}
	if name, err := os.Hostname(); err == nil {
		own[shortenName(name)] = true
	}
	all, _ := net.InterfaceAddrs()
	for _, addr := range all {
		if n, ok := addr.(*net.IPNet); ok {
			own[n.IP.String()] = true
		}
	}
	return slices.ContainsFunc(peers, func(peer string) bool {
		host, _, _ := net.SplitHostPort(peer)
		if ip := net.ParseIP(host); ip != nil {
			return ip.IsLoopback() || own[ip.String()]
		}
		return own[shortenName(host)]
	})
}

func shortenName(host string) string {
	name, _, _ := strings.Cut(strings.ToLower(host), ".")
	return name
}
