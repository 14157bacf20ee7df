// Package ownaddr finds the IP address under which other machines reach this machine. It sends
// nothing but lookups of names: connecting a UDP socket only looks for the route.
package ownaddr
