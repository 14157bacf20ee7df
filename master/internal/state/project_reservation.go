package state

import (
	"slices"

	"lcfs/pkg/lcfs"
)

// Reservation is room in a project that only one session may use. The session's commits consume it.
type Reservation struct {
	Project lcfs.ProjectID
	Session lcfs.SessionID
	Held    lcfs.Amount
	Renewed int64 // time of the last ReserveRoom
}

// ReserveRoom replaces a session's reservation; Result.ReservedRoom is the new one. The amounts are
// totals. The session gets Need if that fits, and then a share of the free room, up to Want. If
// Need would fit but for other reservations, the session gets at most Keep, so that two sessions do
// not hold the room between them while both wait. If Need can never fit, the session gets the free
// room. Result.More says that other reservations are in the way. NotFound: the number stands for
// the volume.
type ReserveRoom struct {
	Project          lcfs.ProjectID
	Keep, Need, Want lcfs.Amount
}

// OverdrawRoom is like ReserveRoom, for bytes that no program can be refused any more. For Need,
// but not for Want, each quota of bytes counts as larger by lcfs.MaxOverdraft.
type OverdrawRoom struct{ ReserveRoom }

// ExpireReservation deletes the reservation of a silent session. It does nothing if the session has
// renewed the reservation since the leader read it.
type ExpireReservation struct{ Reservation }

func (*ReserveRoom) kind() kind       { return kindReserveRoom }
func (*OverdrawRoom) kind() kind      { return kindOverdrawRoom }
func (*ExpireReservation) kind() kind { return kindExpireReservation }

func (r *Reservation) fields(c *codec) {
	u64Field(c, &r.Project)
	c.arrayField(r.Session[:])
	amountField(c, &r.Held)
	u64Field(c, &r.Renewed)
}

func (k *ReserveRoom) fields(c *codec) {
	u64Field(c, &k.Project)
	amountField(c, &k.Keep)
	amountField(c, &k.Need)
	amountField(c, &k.Want)
}

// ReservedRoom returns the reservation that a ReserveRoom has made.
func (r *Result) ReservedRoom() lcfs.Amount {
	return lcfs.Amount{Bytes: int64(r.First), Files: int64(r.Count)}
}

var (
	unlimited = lcfs.Amount{Bytes: lcfs.MaxQuota, Files: lcfs.MaxQuota}
	// mostHeld bounds one reservation, so that no sum overflows and Result.Count holds the files.
	mostHeld = lcfs.Amount{Bytes: 1 << 44, Files: 1 << 30}
)

// spareShare is the part of the free room that a session may reserve beyond its need.
const spareShare = 4

func reservationKey(id lcfs.ProjectID, sid lcfs.SessionID) []byte {
	return append(idKey(tReservation, uint64(id)), sid[:]...)
}

// Reservations returns the reservations in all projects. Only sessions that write have one.
func (v *View) Reservations() []Reservation {
	return readAllRows(v.r, tableKey(tReservation), parseRecord[Reservation])
}

func (r *reader) reservations(id lcfs.ProjectID) []Reservation {
	return readAllRows(r, idKey(tReservation, uint64(id)), parseRecord[Reservation])
}

// reservation returns the reservation of a session, which is empty if there is no row.
func (r *reader) reservation(id lcfs.ProjectID, sid lcfs.SessionID) (_ Reservation, ok bool) {
	held, ok := readRow(r, reservationKey(id, sid), parseRecord[Reservation])
	held.Project, held.Session = id, sid
	return held, ok
}

// ProjectRoom returns by how much the innermost project of a chain may grow: unused counts reserved
// room as available, free does not. Without any limit, both are lcfs.MaxQuota.
func ProjectRoom(chain []Project) (unused, free lcfs.Amount) {
	unused, free = unlimited, unlimited
	for _, p := range chain {
		if left := p.Quota.Bytes - p.Used.Bytes; p.Quota.Bytes > 0 {
			unused.Bytes, free.Bytes = min(unused.Bytes, left), min(free.Bytes, left-p.Reserved.Bytes)
		}
		if left := p.Quota.Files - p.Used.Files; p.Quota.Files > 0 {
			unused.Files, free.Files = min(unused.Files, left), min(free.Files, left-p.Reserved.Files)
		}
	}
	return unused.Max(lcfs.Amount{}), free.Max(lcfs.Amount{})
}

// reserveRoom applies a ReserveRoom whose Need may exceed the quotas by beyond bytes.
func (l projectLedger) reserveRoom(sid lcfs.SessionID, k *ReserveRoom, beyond int64) *Result {
	chain := l.projectChain(k.Project)
	if l.rulingProject(k.Project) == 0 {
		return refuseCommand(lcfs.NotFound, noProject)
	}
	if chain[0].Top == 0 || !k.Keep.Covers(lcfs.Amount{}) || !k.Need.Covers(k.Keep) || !k.Want.Covers(k.Need) {
		return refuseCommand(lcfs.Invalid, "not a reservation")
	}
	r, _ := l.reservation(k.Project, sid)
	for i := range chain {
		chain[i].Reserved = chain[i].Reserved.Sub(r.Held)
	}
	unused, free := r.availableRoom(k, chain)
	bytes, moreBytes := grantReservation(k.Keep.Bytes, k.Need.Bytes, k.Want.Bytes, free.Bytes, unused.Bytes)
	files, moreFiles := grantReservation(k.Keep.Files, k.Need.Files, k.Want.Files, free.Files, unused.Files)
	if beyond > 0 && bytes < k.Need.Bytes {
		unused, free = r.availableRoom(k, widenQuotas(chain, beyond))
		bytes, moreBytes = grantReservation(k.Keep.Bytes, k.Need.Bytes, k.Need.Bytes, free.Bytes, unused.Bytes)
	}
	r.Renewed = l.now
	l.resizeReservation(r, lcfs.Amount{Bytes: bytes, Files: files})
	return &Result{First: lcfs.Ino(bytes), Count: uint32(files), More: moreBytes || moreFiles}
}

// availableRoom is Room for the command that replaces r. The totals of the chain do not include r.
func (r *Reservation) availableRoom(k *ReserveRoom, chain []Project) (unused, free lcfs.Amount) {
	unused, free = ProjectRoom(chain)
	// A quota that was lowered takes back no room that the mount has promised.
	free = free.Max(r.Held.Min(k.Keep)).Min(mostHeld)
	return unused.Min(mostHeld), free
}

// widenQuotas returns a copy of a chain with larger quotas of bytes.
func widenQuotas(chain []Project, by int64) []Project {
	chain = slices.Clone(chain)
	for i := range chain {
		if quota := &chain[i].Quota; quota.Bytes > 0 {
			quota.Bytes += by
		}
	}
	return chain
}

// grantReservation applies the rule of ReserveRoom to bytes or to files.
func grantReservation(keep, need, want, free, unused int64) (held int64, others bool) {
	switch {
	case need <= free:
		return need + min(want-need, (free-need)/spareShare), false
	case need <= unused:
		return min(keep, free), true
	}
	return free, free < unused
}

// resizeReservation changes the amount of a reservation.
func (l projectLedger) resizeReservation(r Reservation, held lcfs.Amount) {
	l.addUsage(l.projectChain(r.Project), lcfs.Amount{}, held.Sub(r.Held))
	l.putReservation(r, held)
}

// putReservation stores a reservation with a new amount, and leaves the totals to the caller.
func (l projectLedger) putReservation(r Reservation, held lcfs.Amount) {
	row := reservationKey(r.Project, r.Session)
	if r.Held = held; held != (lcfs.Amount{}) {
		l.putRecord(row, &r)
	} else if l.get(row) != nil {
		l.del(row)
	}
}

func (l projectLedger) expireReservation(k *ExpireReservation) *Result {
	if r, ok := l.reservation(k.Project, k.Session); ok && r.Renewed == k.Renewed {
		l.releaseReservation(r)
	}
	return &Result{}
}

func (l projectLedger) releaseSessionReservations(sid lcfs.SessionID) {
	if l.m.totals.Projects == 0 {
		return
	}
	for _, r := range readAllRows(&l.reader, tableKey(tReservation), parseRecord[Reservation]) {
		if r.Session == sid {
			l.releaseReservation(r)
		}
	}
}

// releaseReservation deletes a reservation, and with it a project that still waits for its
// directory.
func (l projectLedger) releaseReservation(r Reservation) {
	l.resizeReservation(r, lcfs.Amount{})
	if p, ok := l.project(r.Project); ok && p.Top == 0 {
		l.removeProjectRows(p.ID)
	}
}
