// Package renewal brings a volume to its present key in the background: it asks the masters which
// inodes are still sealed with an older one, has each sealed again, and begins anew until there is
// none. It keeps nothing, so after any end another run goes on where this one was.
//
// Run has a few goroutines, which end with it. Each rests as long as it has worked, so
// that programs come first.
package keyrenewal
