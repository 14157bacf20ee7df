package ownaddr

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"lcfs/internal/lookup"
	"lcfs/internal/wait"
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
	if host, ok := sourceAddressFor(outside); ok {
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
	return ips[max(0, slices.IndexFunc(ips, netip.Addr.Is4))].String()
}

// AwaitSuccessor returns the address that this machine gets in place of host, which is a result of
// Default. It returns "" when ctx ends. An address on the default route stays as long as the
// machine has it, even if that route changes. Any other address gives way to one on that route.
func AwaitSuccessor(ctx context.Context, host string) string {
	routed, _ := sourceAddressFor(outside)
	isFallback := routed != host
	for wait.Sleep(ctx, watchEvery) == nil {
		next := Default()
		if next == host || isLoopback(next) {
			continue
		}
		routed, _ = sourceAddressFor(outside)
		isBetter := isLoopback(host) || (isFallback && next == routed)
		if isBetter || hasLost(host) {
			return next
		}
	}
	return ""
}

func hasLost(host string) bool {
	all, err := net.InterfaceAddrs()
	return err == nil && !slices.ContainsFunc(all, func(addr net.Addr) bool {
		n, ok := addr.(*net.IPNet)
		return ok && n.IP.String() == host
	})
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
