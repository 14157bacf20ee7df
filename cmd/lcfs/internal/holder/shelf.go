package holder

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
)

// Shelf is the part of the holder that keeps the files and notes of one mount, or those of the
// whole process. It implements handover.Holder. Files and notes share one set of names.
type Shelf struct {
	link  *Link
	mount int
}

// Process returns the shelf of the whole process.
func (l *Link) Process() Shelf { return Shelf{l, 0} }

// Mounts returns the shelves of the mounts, the oldest first.
func (l *Link) Mounts() (all []Shelf) {
	for _, n := range l.items.mountNumbers() {
		all = append(all, Shelf{l, n})
	}
	return all
}

// NewMount returns an empty shelf for another mount.
func (l *Link) NewMount() Shelf {
	l.storing.Lock()
	defer l.storing.Unlock()
	l.lastMount++
	return Shelf{l, l.lastMount}
}

// Keep gives the holder a duplicate of a descriptor. While there is no holder, Keep succeeds, and
// the next holder gets the descriptor.
func (s Shelf) Keep(name string, fd int) error {
	ours, err := duplicateFD(fd)
	if err != nil {
		return fmt.Errorf("keep %s: %w", name, err)
	}
	return s.put(name, item{fd: ours})
}

// KeepNote gives the holder a value, as JSON. Workers of later releases must understand it.
func (s Shelf) KeepNote(name string, value any) error {
	note, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return s.put(name, item{noFile, note})
}

// KeepAbortFile names the file in /sys that aborts the mount's kernel connection. The holder uses
// it if it must end while a notification waits.
func (s Shelf) KeepAbortFile(path string) error { return s.put(abortNote, item{noFile, []byte(path)}) }

func (s Shelf) put(name string, it item) error {
	l, k := s.link, key{s.mount, name}
	l.storing.Lock()
	defer l.storing.Unlock()
	err := l.peer.Load().call(message{Kind: kindKeep, Mount: s.mount, Name: name, Data: it.note}, it.fd)
	if err != nil && !errors.Is(err, errGone) {
		closeFile(it.fd)
		return fmt.Errorf("keep %s: %w", name, err)
	}
	l.items.put(k, it)
	delete(l.inherited, k)
	return nil
}

// ReadNote decodes a note into value.
func (s Shelf) ReadNote(name string, value any) error {
	if err := json.Unmarshal(s.link.items.noteOf(key{s.mount, name}), value); err != nil {
		return fmt.Errorf("read the holder's note %q: %w", name, err)
	}
	return nil
}

// Take returns a file that an earlier worker has kept, once. Otherwise it returns nil.
func (s Shelf) Take(name string) *os.File {
	l, k := s.link, key{s.mount, name}
	l.storing.Lock()
	defer l.storing.Unlock()
	if !l.inherited[k] {
		return nil
	}
	delete(l.inherited, k)
	fd, _ := l.items.duplicateFile(k)
	if fd == noFile {
		return nil
	}
	return os.NewFile(uintptr(fd), name)
}

// Drop makes the holder forget a file or a note.
func (s Shelf) Drop(name string) {
	l := s.link
	l.storing.Lock()
	defer l.storing.Unlock()
	_ = l.peer.Load().call(message{Kind: kindDrop, Mount: s.mount, Name: name}, noFile) // fails only without a holder
	l.items.drop(key{s.mount, name})
}

// Clear drops all files and notes.
func (s Shelf) Clear() { s.Drop("") }

// Notify has the holder write a message to the kernel. Without a holder, this process writes it.
func (s Shelf) Notify(data []byte, missing int) {
	if s.link.peer.Load().call(message{Kind: kindNotify, Mount: s.mount, Data: data, Missing: missing}, noFile) != nil {
		s.link.items.notifyKernel(s.mount, data, missing)
	}
}
