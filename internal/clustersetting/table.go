package clustersetting

import (
	"fmt"
	"strconv"
	"strings"

	"lcfs/pkg/units"
)

// All lists the settings in the order of the table, in which 'lcfs set' shows them.
var All []*Setting

func define(s Setting) *Setting {
	All = append(All, &s)
	return &s
}

// The settings. The first three are fields of the cluster's row, and get their first values from
// the first master. The masters store each other setting as an option, by its name.
var (
	Replicas = define(Setting{Name: "replicas", Kind: Count,
		Meaning:  "replicas of each chunk, on as many chunkservers",
		Usual:    "3 2 1",
		Synonyms: "copies size goal replication replication-factor redundancy replica-count rf",
		Risk: func(old, next string) string {
			n, falls := findLowerCount(old, next)
			if n == 1 {
				return warnIf(falls, "With replicas=1, one failed disk loses files.")
			}
			return warnIf(falls, fmt.Sprintf("With replicas=%d, files survive the loss of only %s.", n,
				units.Count(n-1, "chunkserver")))
		}})
	MinReplicas = define(Setting{Name: "min-replicas", Kind: Count,
		Meaning:  "nothing is written with fewer chunkservers than this",
		Usual:    "2 1",
		Synonyms: "min-size min-copies quorum",
		Risk: func(old, next string) string {
			n, falls := findLowerCount(old, next)
			return warnIf(falls, fmt.Sprintf("A write will succeed with only %s.", units.Count(n, "replica")))
		}})
	EraseAfter = define(Setting{Name: "erase-after", Kind: Delay,
		Meaning:  "how long the bytes of deleted files stay, for programs that still read them",
		Usual:    "1m 1h 1d",
		Synonyms: "trash trash-days delete-after gc"})

	Balance = define(Setting{Name: "balance", Kind: Word, Words: []string{"gentle", "fast", "off"},
		Meaning:  "how chunks move from full chunkservers to empty ones: gentle, fast or off",
		Usual:    "gentle fast off",
		Synonyms: "rebalance balancer balancing"})
	Coding = define(Setting{Name: "coding", Kind: Word, Words: []string{"off", "on"},
		Meaning:  "on or off: old chunks become shards, as safe as replicas in less room",
		Usual:    "on off",
		Synonyms: "ec erasure erasure-coding erasure-code parity"})
	CodingAfter = define(Setting{Name: "coding-after", Kind: Age, Default: units.Day,
		Meaning:  "how long a chunk has to be closed before it becomes shards: 0 to 365d",
		Usual:    "1d 7d 0",
		Synonyms: "ec-after"})
	// Compress only shows a rule in the first volume's keyring, which no master can change.
	Compress = define(Setting{Name: "compress", Kind: Word, Words: []string{"off", "on"},
		Meaning:  "on or off: mounts compress new bytes of the first volume; needs the volume's key",
		Usual:    "on off",
		Synonyms: "compression compressor zstd lz4"})
	BackupEvery = define(Setting{Name: "backup-every", Kind: Age, Default: units.Day,
		Meaning:  "how often each master writes a backup onto its own disk; 0: never",
		Usual:    "1d 1h 0",
		Synonyms: "backup backups backup-interval backup-meta",
		Risk: func(old, next string) string {
			every, ok := units.ParseDuration(next)
			return warnIf(ok && every == 0 && old != "0s", "The masters will write no backups by themselves.")
		}})
	BackupHold = define(Setting{Name: "backup-hold", Kind: Age, Default: 7 * units.Day,
		Meaning:  "how long the cluster keeps old chunks for the newest backups",
		Usual:    "7d 30d",
		Synonyms: "backup-retention backup-keep",
		Risk: func(old, next string) string {
			return warnIf(isShorterTime(old, next),
				"With a shorter backup-hold, the cluster may erase chunks that its backups need.")
		}})
	Protect = define(Setting{Name: "protect", Kind: Age, TakesOff: true,
		Meaning:  "how long scheduled snapshots stay, even if the disks are full; 0: off",
		Usual:    "7d 30d 0",
		Synonyms: "protection protect-snapshots immutable snapshot-lock",
		Risk: func(old, next string) string {
			return warnIf(isShorterTime(old, next),
				"The cluster may at once delete the snapshots that lose their protection.")
		}})
	TwoMasters = define(Setting{Name: "two-masters", Kind: Word, Words: []string{"warn", "accept"},
		Meaning: "warn or accept: whether a cluster with two masters is AT RISK or HEALTHY",
		Usual:   "warn accept",
		Risk: func(old, next string) string {
			return warnIf(strings.EqualFold(strings.TrimSpace(next), "accept") && old != "accept",
				"Two masters will count as HEALTHY, although the cluster stops if one fails.")
		}})
)

func warnIf(isRisky bool, warning string) string {
	if !isRisky {
		return ""
	}
	return warning
}

// findLowerCount returns the next value, and whether it is a number from 1 to below the old one.
func findLowerCount(old, next string) (int, bool) {
	before, _ := strconv.Atoi(old)
	n, err := strconv.Atoi(strings.TrimSpace(next))
	return n, err == nil && n > 0 && n < before
}

// isShorterTime reports whether the next value is a time below the old one. "off" is 0.
func isShorterTime(old, next string) bool {
	before, _ := units.ParseDuration(old)
	d, isTime := units.ParseDuration(next)
	on, isSwitch := units.ParseSwitch(next)
	return (isTime || isSwitch && !on) && d >= 0 && d < before
}
