package ownaddr

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"lcfs/pkg/lookup"
	"lcfs/pkg/wait"
)

const (
	loopback       = "127.0.0.1"
	outside        = "192.0.2.1:9" // an address for documentation (RFC 5737)
	watchEvery     = 2 * time.Second
	lookupPatience = 500 * time.Millisecond
)

// Default returns this machine's address on the default route. Without a default route it returns
// the first global address, and without that the loopback address.
func Default() string {
	i, _ := readInterfaces()
	return i.choose()
}

// Toward returns the address from which this machine talks to the first peer (HOST:PORT) on the
// network. It returns the loopback address only if all peers are written as this machine's
// loopback: a name that leads there, as a machine's own name does on Debian, means more to other
// machines.
func Toward(peers []string) string {
	isAlone := true
	for _, peer := range peers {
		host, _, _ := net.SplitHostPort(peer)
		if isLoopback(host) {
			continue
		}
		isAlone = false
		for _, ip := range lookUp(host) {
			if source, ok := sourceAddressFor(netip.AddrPortFrom(ip, 9).String()); ok && !isLoopback(source) {
				return source
			}
		}
	}
	if !isAlone {
		return Default()
	}
	for _, peer := range peers {
		if source, ok := sourceAddressFor(peer); ok {
			return source
		}
	}
	return loopback
}

// Resolve returns the IP address that other machines mean by host, which is a name or an address of
// this machine.
func Resolve(host string) string {
	if isLoopback(host) {
		return host
	}
	ips := slices.DeleteFunc(slices.Clone(lookUp(host)), netip.Addr.IsLoopback)
	if len(ips) == 0 {
		return Default()
	}
	return slices.MinFunc(ips, netip.Addr.Compare).String() // IPv4 first; name servers change the order
}

// AwaitSuccessor returns the address that this machine gets in place of host, which is a result of
// Default. It returns "" when ctx ends. An address that the machine still has gets a successor only
// while isCutOff says that it is of no use.
func AwaitSuccessor(ctx context.Context, host string, isCutOff func() bool) string {
	before, ok := readInterfaces()
	for ok && wait.Sleep(ctx, watchEvery) == nil {
		now, isRead := readInterfaces()
		mayLeave := !slices.Contains(now.global, host) || isCutOff()
		if next := findSuccessor(host, before, now); isRead && mayLeave && next != "" {
			return next
		}
	}
	return ""
}

// interfaces describes this machine's addresses.
type interfaces struct {
	routed string   // the address on the default route, or ""
	global []string // all but loopback and link-local ones
}

func readInterfaces() (i interfaces, ok bool) {
	i.routed, _ = sourceAddressFor(outside)
	all, err := net.InterfaceAddrs()
	for _, addr := range all {
		if n, ok := addr.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			i.global = append(i.global, n.IP.String())
		}
	}
	return i, err == nil
}

func (i interfaces) choose() string {
	switch {
	case i.routed != "":
		return i.routed
	case len(i.global) > 0:
		return i.global[0]
	}
	return loopback
}

// findSuccessor returns what Default would now choose in place of host, or "". An address that the
// machine had before is no successor: a bridge for containers or a second uplink only outlasts a
// link that is down. An address from the default route stays as long as the machine has it, even if
// a VPN takes that route.
func findSuccessor(host string, before, now interfaces) string {
	next := now.choose()
	isNew := next != loopback && !slices.Contains(before.global, next)
	isBetter := next == now.routed && before.routed != host
	isLost := !slices.Contains(now.global, host)
	if isNew && (isBetter || isLost) {
		return next
	}
	return ""
}

func isLoopback(host string) bool {
	return host == "" || strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// lookUp returns the addresses of host, or none if the name servers are slow.
func lookUp(host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(context.Background(), lookupPatience)
	defer cancel()
	ips, _ := lookup.Addrs(ctx, host) // the callers have a default
	return ips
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
