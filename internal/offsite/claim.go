package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/internal/retention"
	"lcfs/pkg/lcfs"
)

const (
	markerName = "lcfs-offsite"
	maxMarker  = 4096 // bytes
	opClaim    = "claim destination"
)

// DefaultKeep is the rule of a new destination. It always reaches back 28 days.
var DefaultKeep = retention.Rule{Last: 3, Daily: 7, Weekly: 6}

// Owner names a cluster, and the volume whose creator can restore that cluster.
type Owner struct {
	Volume  lcfs.VolumeID
	Cluster lcfs.ClusterID
}

// Claim is the wish of a cluster to write to a destination.
type Claim struct {
	Owner
	Create    bool           // may begin a new destination
	TakeOver  bool           // may lock out another cluster with the same volume
	Keep      retention.Rule // zero: the destination's rule stays
	FirstKeep retention.Rule // for a new destination, if Keep is zero; zero: DefaultKeep
}

// marker is the file lcfs-offsite. It has the rule, so that a run without options deletes no copy
// that another machine's runs keep.
type marker struct {
	Owner
	run  uint64 // random for each run: a cloned or restored master has the cluster's id, but not its lock
	keep retention.Rule
}

func (m marker) String() string {
	return fmt.Sprintf("lcfs offsite %d\nvolume %s\ncluster %s\nrun %016x\nkeep %s\n", formatVersion, m.Volume,
		m.Cluster, m.run, m.keep)
}

func (m marker) write(ctx context.Context, d Destination) error {
	if err := d.Put(ctx, markerName, sectionOf([]byte(m.String())), time.Time{}); err != nil {
		return err
	}
	return d.Sync(ctx)
}

// parseMarker also reads a file that an editor has saved. Kinds: Corrupt, VersionMismatch.
func parseMarker(text string) (m marker, err error) {
	w := strings.Fields(strings.ToLower(strings.TrimPrefix(text, "\ufeff")))
	if len(w) < 3 || w[0] != "lcfs" || w[1] != "offsite" {
		return m, damageError(markerName)
	}
	version, err := strconv.Atoi(w[2])
	if err == nil && version != formatVersion {
		return m, versionError(markerName, version)
	}
	// a cut rule would keep too little, so the last line must be whole
	if err != nil || len(w) < 11 || w[3] != "volume" || w[5] != "cluster" || w[7] != "run" || w[9] != "keep" ||
		!strings.HasSuffix(text, "\n") {
		return m, damageError(markerName)
	}
	volume, volumeErr := lcfs.ParseVolumeID(w[4])
	cluster, clusterErr := lcfs.ParseClusterID(w[6])
	run, runErr := strconv.ParseUint(w[8], 16, 64)
	keep, keepErr := retention.Parse(strings.Join(w[10:], " "))
	if errors.Join(volumeErr, clusterErr, runErr, keepErr) != nil {
		return m, damageError(markerName)
	}
	return marker{Owner{volume, cluster}, run, keep}, nil
}

// differInOneBit tells rot from a command, which also changes the number of the run.
func differInOneBit(a, b string) bool {
	n := 0
	for i := range min(len(a), len(b)) {
		n += bits.OnesCount8(a[i] ^ b[i])
	}
	return n == 1 && len(a) == len(b)
}

// readMarker compares the file with the text that the ledger has of it, as 0.4 accepts no checksum
// there.
func readMarker(ctx context.Context, d Destination, inLedger string) (marker, error) {
	in, err := d.Get(ctx, markerName, "", 0, maxMarker)
	if lcfs.KindOf(err) == lcfs.NotFound {
		return marker{}, lcfs.Errorf(opClaim, lcfs.NotFound, "the destination has no file %s", markerName).
			WithRemedy("check the address, and that its disk is mounted; 'lcfs offsite add' begins a new destination")
	}
	if err != nil {
		return marker{}, err
	}
	defer in.Close()
	text, err := io.ReadAll(io.LimitReader(in, maxMarker))
	if err != nil {
		return marker{}, err
	}
	if differInOneBit(string(text), inLedger) {
		return marker{}, damageError(markerName)
	}
	return parseMarker(string(text))
}

// ClaimDestination makes a cluster the writer of a destination, and returns its rule. It always
// writes, and so tests the destination.
// Kinds: NotFound without Create; Exist if the destination has another volume;
// Conflict if it needs TakeOver; VersionMismatch; those of the destination.
func ClaimDestination(ctx context.Context, d Destination, c Claim) (isNew bool, _ retention.Rule, err error) {
	old, next, err := c.check(ctx, d)
	if err != nil {
		return false, next.keep, err
	}
	if next != old && old.run != 0 {
		next.run = rand.Uint64()
	}
	if old == (marker{}) {
		copies, err := listCopies(ctx, d, false)
		if isNew = len(copies) == 0; err != nil {
			return false, next.keep, err
		}
	}
	if err := next.write(ctx, d); err != nil || next == old {
		return isNew, next.keep, err
	}
	var k catalog
	if err = k.readLedgers(ctx, d); err == nil && k.ledger.Volume == c.Volume.String() && !k.ledger.IsFirst {
		k.ledger.Marker = next.String()
		err = k.ledger.write(ctx, d, withSpare(ledgerName)...)
	}
	return isNew, next.keep, err
}

// check returns the destination's marker, which may be zero, and the marker that c asks for.
func (c Claim) check(ctx context.Context, d Destination) (old, next marker, err error) {
	var k catalog
	if err := k.readLedgers(ctx, d); err != nil {
		return old, next, err
	}
	if old, err = readMarker(ctx, d, k.ledger.Marker); old.Cluster == c.Cluster && old.Volume != c.Volume {
		old, err = marker{}, damageError(markerName) // a cluster keeps its volume
	}
	last, _ := parseMarker(k.ledger.Marker) // zero without a ledger
	switch {
	case isDamage(err):
		err = c.checkWithoutMarker(ctx, d, err, cmp.Or(last.keep, DefaultKeep))
	case err != nil:
	case old.Volume != c.Volume:
		err = errOtherVolume
	case old.Cluster != c.Cluster && !c.TakeOver:
		err = lcfs.Errorf(opClaim, lcfs.Conflict, "another cluster with this volume writes to the destination").
			WithRemedy("if this cluster replaces that one, run 'lcfs offsite add --take-over' with this destination; the old cluster's copies stay")
	}
	keep := old.keep
	// The marker may be wrong, or an earlier one.
	if last.Volume == old.Volume {
		keep = keep.Join(last.keep)
	}
	return old, marker{c.Owner, old.run, cmp.Or(c.Keep, keep, c.FirstKeep, DefaultKeep)}, err
}

var errOtherVolume = lcfs.Errorf(opClaim, lcfs.Exist, "the destination belongs to another volume").
	WithRemedy("give each cluster a folder of its own")

// checkWithoutMarker decides by the other files. why is the error of readMarker.
func (c Claim) checkWithoutMarker(ctx context.Context, d Destination, why error, keep retention.Rule) error {
	copies, err := listCopies(ctx, d, true)
	if err != nil {
		return err
	}
	copies = slices.DeleteFunc(copies, func(k Copy) bool { return k.Deleted && k.Volume != c.Volume })
	switch {
	case slices.ContainsFunc(copies, func(k Copy) bool { return k.Err == nil && k.Volume != c.Volume }):
		return errOtherVolume
	case len(copies) > 0 || lcfs.KindOf(why) != lcfs.NotFound:
		if c.TakeOver && c.Keep != (retention.Rule{}) {
			return nil
		}
		return lcfs.Errorf(opClaim, lcfs.Conflict, "the destination's file %s is missing or damaged", markerName).
			WithRemedy("run 'lcfs offsite check', and then add --take-over --keep %s, or your own rule", keep)
	case !c.Create:
		return why
	}
	// Other programs name their files by hashes, too, and a run would delete them.
	return d.List(ctx, objectsFolder, func(File) error {
		return lcfs.Errorf(opClaim, lcfs.Exist, "the destination has files in %s, but no copy", objectsFolder).
			WithRemedy("choose an empty folder")
	})
}
