package together

import (
	"os"
	"regexp"
	"slices"
)

// actionsVariable may hold a regular expression. The administrator then takes only the actions with
// a matching name.
const actionsVariable = "LCFS_TEST_ACTIONS"

// An action is one thing that the administrator does, while the programs work. It begins and ends
// with all servers running. It records its effects in the model, and ends the test if a command
// fails.
type action struct {
	name  string
	times int  // for each seed of a soak
	slow  bool // only a soak takes the action; the brief test takes each of the others once
	take  func(*rig)
}

// actions has everything that an administrator can do to a cluster. Every new feature adds its
// commands here.
var actions = []action{
	{"kill a worker", 4, false, inAnyVolume((*rig).killWorker)},
	{"replace a worker", 2, false, inAnyVolume((*rig).replaceWorker)},
	{"mount again", 1, false, inAnyVolume((*rig).mountAgain)},
	{"use up a share of locks", 1, false, inAnyVolume((*rig).useUpLocks)},
	{"count beside a sleeping laptop", 3, true, inAnyVolume((*rig).countBesideSleeper)},
	{"let all mounts rest", 2, true, (*rig).letMountsRest},
	{"run a Go program", 2, false, inAnyVolume((*rig).runGoProgram)},
	{"get all files", 2, false, inAnyVolume((*rig).getAllFiles)},
	{"kill a put", 4, true, inAnyVolume((*rig).killPut)},
	{"resume a put and a get", 2, true, inAnyVolume((*rig).resumeCopies)},
	{"warm the disk cache", 2, false, inAnyVolume((*rig).warmCache)},
	{"damage the disk cache", 2, false, (*rig).damageCache},
	{"clear the disk cache", 1, false, (*rig).clearCache},
	{"change a prefetched tree", 3, false, inAnyVolume((*rig).changePrefetchedTree)},
	{"share a directory and a log", 3, false, inAnyVolume((*rig).shareDirectory)},
	{"hand bytes off by a lock and a rename", 2, false, inAnyVolume((*rig).handOffBytes)},
	{"find the holder of a lock", 2, false, inAnyVolume((*rig).findLockHolder)},
	{"share a database in WAL mode", 1, true, inAnyVolume((*rig).shareWALDatabase)},

	{"store an archive", 2, false, inAnyVolume((*rig).storeArchive)},
	{"stream a large file", 1, false, inAnyVolume((*rig).streamLargeFile)},
	{"await shards", 1, true, inAnyVolume((*rig).awaitShards)},
	{"switch coding", 1, false, (*rig).switchCoding},
	{"change the replicas", 1, false, (*rig).changeReplicas},
	{"change other settings", 1, false, (*rig).changeSettings},
	{"change a project", 2, false, inAnyVolume((*rig).changeProject)},
	{"make a project anew", 1, false, inAnyVolume((*rig).remakeProject)},
	{"move files out of a project with one replica", 1, true, inAnyVolume((*rig).moveOutOfScratch)},
	{"change the rules for compression", 6, false, inAnyVolume((*rig).changeCompression)},
	{"use up an allowance", 1, false, inAnyVolume((*rig).useUpAllowance)},
	{"take a snapshot", 4, false, inAnyVolume((*rig).takeSnapshot)},
	{"delete a snapshot", 2, false, inAnyVolume((*rig).dropSnapshot)},
	{"close old versions", 2, true, inAnyVolume((*rig).closeOldVersions)},
	{"protect snapshots", 2, false, (*rig).protectSnapshots},
	{"clone a directory", 1, false, inAnyVolume((*rig).cloneDirectory)},
	{"restore files", 1, false, inAnyVolume((*rig).restoreFiles)},
	{"restore the last minute", 2, false, inAnyVolume((*rig).restoreLastMinute)},
	{"purge the recent snapshots", 1, false, (*rig).purgeRecent},
	{"undo a guest's damage", 4, false, inAnyVolume((*rig).undoDamage)},
	{"rotate the key", 2, false, inAnyVolume((*rig).rotateKey)},
	{"add and remove a key", 1, false, inAnyVolume((*rig).lendKey)},
	{"invite a machine", 2, false, inAnyVolume((*rig).inviteMachine)},
	{"invite a person", 2, false, inAnyVolume((*rig).invitePerson)},
	{"let a key expire", 1, true, inAnyVolume((*rig).awaitExpiry)},
	{"mount a subdirectory", 2, true, inAnyVolume((*rig).mountSubdirectory)},

	{"change a volume", 2, false, (*rig).changeVolume},
	{"suspend a volume", 1, false, (*rig).suspendVolume},
	{"replace a volume", 4, false, (*rig).replaceVolume},
	{"fill the disks", 1, true, (*rig).fillDisks},
	{"store through mappings on full disks", 2, true, inAnyVolume((*rig).storeOnFullDisks)},
	{"end a mount that is cut off", 3, true, inAnyVolume((*rig).endCutOffMount)},

	{"check the health", 2, false, inAnyVolume((*rig).sampleHealth)},
	{"call for help", 1, true, (*rig).callForHelp},
	{"name a missing mail program", 1, true, (*rig).nameMissingProgram},
	{"compact", 2, false, (*rig).compact},
	{"scrub", 1, false, (*rig).scrub},
	{"restart a chunkserver", 1, false, (*rig).restartChunkserver},
	{"restart with the disks in another order", 1, false, (*rig).reorderDisks},
	{"restart without a disk", 2, true, (*rig).withholdDisk},
	{"restart all chunkservers", 1, true, (*rig).restartChunkservers},
	{"restart the leader", 2, false, (*rig).restartLeader},
	{"let a standby lead", 1, false, (*rig).letStandbyLead},
	{"pause the masters", 1, true, (*rig).pauseMasters},
	{"drain a chunkserver", 1, false, (*rig).drainChunkserver},
	{"lose a chunkserver", 1, true, (*rig).loseChunkserver},
	{"remove a chunkserver", 1, true, (*rig).removeChunkserver},
	{"lose a master", 1, true, (*rig).loseMaster},
	{"retire a machine", 1, true, (*rig).retireMachine},
	{"lose a machine", 1, true, (*rig).loseMachine},

	{"back up the masters", 1, false, (*rig).backUp},
	{"fetch an automatic backup", 1, true, (*rig).fetchBackup},
	{"await compaction", 1, true, inAnyVolume((*rig).awaitCompaction)},
	{"restore the masters", 1, false, (*rig).restoreMasters},
	{"try a backup beside the masters", 1, true, (*rig).tryBackup},
	{"restore an older backup first", 1, true, (*rig).restoreOlderFirst},

	{"send an offsite copy", 3, false, inAnyVolume((*rig).sendCopy)},
	{"damage the offsite destination", 3, false, (*rig).damageDestination},
	{"restore an offsite copy", 1, false, (*rig).restoreCopy},
	{"lose too many disks", 1, true, (*rig).loseDisks},
}

// planActions returns the actions of one seed, in a random order.
func (r *rig) planActions() (plan []action) {
	for _, a := range actions {
		if !isSoak() && !a.slow {
			plan = append(plan, a)
		}
		for i := 0; isSoak() && i < a.times; i++ {
			plan = append(plan, a)
		}
	}
	r.Rand.Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	if isSoak() { // the first restore may have come too early to meet much
		plan = append(plan, action{name: "restore the masters at last", take: (*rig).restoreMasters})
	}
	chosen, err := regexp.Compile(os.Getenv(actionsVariable))
	r.Must(err)
	plan = slices.DeleteFunc(plan, func(a action) bool { return !chosen.MatchString(a.name) })
	if len(plan) == 0 {
		r.Fatalf("%s matches no action; only scripts/soak takes the slow ones", actionsVariable)
	}
	return plan
}
