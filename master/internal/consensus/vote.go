package consensus

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
)

// The file "vote" holds a voter's term and vote twice, so that neither a torn write nor a bad
// sector makes it vote again in a term. Each copy, at 0 and at 4096, is 512 bytes:
//
//	  0  8  "lcfs-vot"
//	  8  4  version, 1
//	 12  4  zero
//	 16  8  serial, one more at each change
//	 24  8  nonce of this directory, drawn when it was made
//	 32  8  current term
//	 40  8  term of the last vote
//	 48  1  length of the name that follows: the candidate that got it
//	304  8  term and
//	312  8  index of the entry that a candidate must have; see rejoin
//	508  4  CRC-32C of the bytes before
const (
	voteMagic    = "lcfs-vot"
	voteVersion  = 1
	voteCopySize = 512
	voteCopyGap  = 4096
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// voteFile implements raft.StableStore for the three keys that raft uses.
type voteFile struct {
	file  disk.File
	fatal func(error)
	fault *fault.Set  // fault point: consensus.vote
	await func() bool // see logstore.RetryUntilRoom: raft panics if it cannot save its term

	mu sync.Mutex // held over writes and syncs: one change after the other
	// the error of a failed change: the disk's content is unknown, and the node no longer votes
	broken    error
	next      uint64 // the term of the vote whose candidate raft names next
	serial    uint64
	nonce     [8]byte
	term      uint64
	votedTerm uint64
	candidate []byte
	required  logstore.EntryID
}

// openVote opens the vote file. If fresh says that the directory is unused, it creates the file.
func openVote(fs disk.FS, dir string, fresh bool, fatal func(error)) (*voteFile, error) {
	path := filepath.Join(dir, "vote")
	f, err := fs.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) && fresh {
		return createVote(fs, dir, path, fatal)
	}
	if err != nil {
		return nil, lcfs.Errorf("open log", lcfs.KindOf(err), "without its record of votes a master must not vote: %w",
			err).WithRemedy("move the directory %s away and let this master join the others as a new one", dir)
	}
	v := &voteFile{file: f, fatal: fatal}
	found := false
	for copyNumber := range int64(2) {
		p := make([]byte, voteCopySize)
		if _, err := f.ReadAt(p, copyNumber*voteCopyGap); err != nil && err != io.EOF {
			return nil, errors.Join(lcfs.E("open log", lcfs.IO, err), f.Close())
		}
		found = v.decode(p) || found
	}
	if !found {
		return nil, errors.Join(lcfs.Errorf("open log", lcfs.Corrupt, "both copies in %s are damaged", path).
			WithRemedy(logstore.RejoinRemedy), f.Close())
	}
	err = v.save() // makes both copies alike again
	if err == nil {
		err = fs.SyncDir(dir) // an earlier process may have been killed before this sync
	}
	if err != nil {
		return nil, errors.Join(lcfs.E("open log", lcfs.IO, err), f.Close())
	}
	return v, nil
}

// createVote writes a new vote file, and gives it its name once it is complete.
func createVote(fs disk.FS, dir, path string, fatal func(error)) (*voteFile, error) {
	f, err := fs.OpenFile(path+".new", os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, lcfs.E("create log", lcfs.KindOf(err), err)
	}
	v := &voteFile{file: f, fatal: fatal}
	rand.Read(v.nonce[:])
	if err = f.Preallocate(voteCopyGap + voteCopySize); err == nil {
		err = v.save()
	}
	if err == nil {
		err = fs.Rename(path+".new", path)
	}
	if err == nil {
		err = fs.SyncDir(dir)
	}
	if err != nil {
		return nil, errors.Join(lcfs.E("create log", lcfs.KindOf(err), err), f.Close())
	}
	return v, nil
}

func (v *voteFile) encode() []byte {
	p := make([]byte, voteCopySize)
	copy(p, voteMagic)
	binary.BigEndian.PutUint32(p[8:], voteVersion)
	binary.BigEndian.PutUint64(p[16:], v.serial)
	copy(p[24:], v.nonce[:])
	binary.BigEndian.PutUint64(p[32:], v.term)
	binary.BigEndian.PutUint64(p[40:], v.votedTerm)
	p[48] = byte(len(v.candidate))
	copy(p[49:], v.candidate)
	binary.BigEndian.PutUint64(p[304:], v.required.Term)
	binary.BigEndian.PutUint64(p[312:], v.required.Index)
	binary.BigEndian.PutUint32(p[508:], crc32.Checksum(p[:508], castagnoli))
	return p
}

// decode reports whether one copy is intact, and loads it if it is newer than v.
func (v *voteFile) decode(p []byte) bool {
	if len(p) != voteCopySize || string(p[:8]) != voteMagic || binary.BigEndian.Uint32(p[8:]) != voteVersion ||
		binary.BigEndian.Uint32(p[508:]) != crc32.Checksum(p[:508], castagnoli) {
		return false
	}
	if serial := binary.BigEndian.Uint64(p[16:]); serial > v.serial {
		v.serial = serial
		copy(v.nonce[:], p[24:])
		v.term = binary.BigEndian.Uint64(p[32:])
		v.votedTerm = binary.BigEndian.Uint64(p[40:])
		v.candidate = bytes.Clone(p[49 : 49+int(p[48])])
		v.next = v.votedTerm
		v.required = logstore.EntryID{Term: binary.BigEndian.Uint64(p[304:]), Index: binary.BigEndian.Uint64(p[312:])}
	}
	return true
}

// save writes and syncs one copy after the other. The caller holds mu, or v is not shared yet.
func (v *voteFile) save() error {
	v.serial++
	p := v.encode()
	for copyNumber := range int64(2) {
		if err := logstore.RetryUntilRoom(v.await, func() error {
			_, err := v.file.WriteAt(p, copyNumber*voteCopyGap)
			return err
		}); err != nil {
			return err
		}
		if err := v.file.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// peerName returns the name under which raft knows this directory's owner: an emptied directory
// makes another voter.
func (v *voteFile) peerName(id lcfs.ServerID) string {
	return string(id) + "." + hex.EncodeToString(v.nonce[:])
}

func (v *voteFile) updateAndSave(set func()) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.broken != nil {
		return v.broken
	}
	set()
	err := v.fault.At("consensus.vote")
	if err == nil {
		err = v.save()
	}
	if err != nil {
		v.broken = lcfs.E("save vote", lcfs.IO, err)
		v.fatal(v.broken)
	}
	return v.broken
}

// resetUnusedTerm resets the term of a node that has never voted, so that raft takes its directory
// for a new one.
func (v *voteFile) resetUnusedTerm() error {
	v.mu.Lock()
	voted := v.votedTerm != 0
	v.mu.Unlock()
	if voted {
		return nil
	}
	return v.SetUint64([]byte("CurrentTerm"), 0)
}

// requireEntry records the entry that a candidate must have to get this node's vote.
func (v *voteFile) requireEntry(e logstore.EntryID) error {
	v.mu.Lock()
	known := v.required == e && v.broken == nil
	v.mu.Unlock()
	if known {
		return nil
	}
	return v.updateAndSave(func() { v.required = e })
}

// SetUint64 keeps the term of a vote in memory only. Raft sets the candidate next, and the new term
// with the old candidate would be a vote for the wrong master.
func (v *voteFile) SetUint64(key []byte, value uint64) error {
	if string(key) == "LastVoteTerm" {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.next = value
		return v.broken
	}
	if old, err := v.GetUint64(key); err != nil || old == value {
		return err
	}
	return v.updateAndSave(func() { v.term = value })
}

func (v *voteFile) GetUint64(key []byte) (uint64, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch string(key) {
	case "CurrentTerm":
		return v.term, v.broken
	case "LastVoteTerm":
		return v.votedTerm, v.broken
	}
	panic("raft asks for an unknown key " + string(key))
}

func (v *voteFile) Set(key, value []byte) error {
	if string(key) != "LastVoteCand" || len(value) > 255 {
		panic("raft sets an unknown key " + string(key))
	}
	return v.updateAndSave(func() { v.votedTerm, v.candidate = v.next, bytes.Clone(value) })
}

func (v *voteFile) Get(key []byte) ([]byte, error) {
	if string(key) != "LastVoteCand" {
		panic("raft asks for an unknown key " + string(key))
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return bytes.Clone(v.candidate), v.broken
}
