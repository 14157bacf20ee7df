package sim

import (
	"context"
	"slices"
	"time"

	"lcfs/master"
	"lcfs/pkg/wire"
)

// restoreByMistake restores the standby while the main site works, and takes that back. The
// restored master must stop no master, although a chunkserver finds only the restored one.
func (s *sites) restoreByMistake() {
	s.cutFromMainSite(s.homeServer.ip)
	old := s.restoreStandby()
	s.forbidSuccession(s.standby)
	s.standby.killAndRevertTo(old, true, 0)
	s.net.EndCuts()
	s.standby.start()
	s.awaitVoters()
	rollbacks{s.simulation}.awaitEntries(s.standby)
	s.awaitVerifiedReplicas()
}

// tryBackup restores a backup on a spare machine, and sends a chunkserver there. After the trial,
// the real masters must get that chunkserver back.
func (s *sites) tryBackup() {
	spare := s.newProcess("master", 8, 1, runMaster)
	must(s.T, master.Restore(s.masterConfig(spare), s.first.keys, s.backUpStandby()))
	s.addToTrace("a backup is tried at %s, and %s is sent there", spare.ip, s.homeServer.name)
	sendServerTo := func(masters ...string) {
		s.homeServer.kill(true, 0)
		s.homeServer.told = masters
		s.homeServer.start()
	}
	func() {
		spare.start()
		defer spare.kill(true, 0)
		spare.awaitServing()
		sendServerTo(spare.addr())
		s.forbidSuccession(spare)
	}()
	s.net.EndCuts()
	sendServerTo()
	s.homeServer.awaitServing()
	s.awaitVerifiedReplicas()
}

// forbidSuccession checks that a master that was restored beside working ones takes no chunkserver:
// not while they answer, not after they have fallen silent, and not after a power cut of its own.
func (s *sites) forbidSuccession(restored *process) {
	s.Helper()
	check := func(when string) {
		s.Helper()
		time.Sleep(meeting)
		if slices.ContainsFunc(s.masters, (*process).isKeptOut) {
			s.Fatalf("a restored master has stopped masters that work, %s", when)
		}
		var r *wire.LineageReply
		must(s.T, s.callMaster(restored, func(ctx context.Context, a wire.AdminClient) (err error) {
			r, err = a.GetLineage(ctx, &wire.LineageRequest{})
			return err
		}))
		if r.Succeeded != 0 {
			s.Fatalf("a master was restored beside working ones, and has taken a chunkserver %s", when)
		}
	}
	check("while they answer")
	s.addToTrace("the restored master loses the real ones")
	for _, p := range s.masters {
		if p != restored {
			s.net.Cut(restored.ip, p.ip)
		}
	}
	check("in their silence")
	s.addToTrace("the restored master loses its power")
	restored.kill(false, s.lossSeed())
	restored.start()
	restored.awaitServing()
	check("after its restart")
}
