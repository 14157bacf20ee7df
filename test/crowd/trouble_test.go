package crowd

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// TestTrouble has a crowd in one or two mounts, while servers are killed, all are
// stopped for moments, workers are killed and replaced, and another mount comes and goes, which
// takes the leases of the others. None of it may show.
func TestTrouble(t *testing.T) {
	c := cluster.New(t, cluster.Config{Masters: 3, Chunkservers: 3, Replicas: 2, Mounts: 3})
	stopVisitor(t, c)
	runRounds(t, c.Mounts[:2], 200, func(plan *Plan, over <-chan struct{}) {
		rnd := rand.New(rand.NewPCG(plan.Seed, 0))
		for {
			select {
			case <-over:
				return
			case <-time.After(time.Duration(rnd.IntN(int(3 * time.Second)))):
			}
			takeOver(t, c, rnd.IntN(2), rnd.IntN(2) == 0)
			injectFault(t, c, rnd)
			startVisitor(t, c, plan)
		}
	})
}

const visitor = "mount-3"

// injectFault breaks something for a moment, which no program notices but by waiting.
func injectFault(t *testing.T, c *cluster.Cluster, rnd *rand.Rand) {
	victim, kill := fmt.Sprint("chunkserver-", 1+rnd.IntN(3)), rnd.IntN(2) == 0
	switch rnd.IntN(3) {
	case 0:
		victim = c.AwaitLeader(t)
	case 1:
		victim, kill = fmt.Sprint("mount-", 1+rnd.IntN(2)), false
	}
	pause := time.Duration(rnd.IntN(int(3 * time.Second))) // sessions end after 10 s
	t.Logf("%s %s for %v, killed: %v", time.Now().Format("15:04:05.000000"), victim, pause, kill)
	if kill {
		c.Kill(t, victim)
		time.Sleep(pause)
		return
	}
	cluster.Stop(t, c.Worker(t, victim))
	time.Sleep(pause)
	c.Signal(t, victim, syscall.SIGCONT)
}

// startVisitor brings back what was killed and another mount, in which one more program works for a
// while. A second chunkserver must not die before all chunks have their replicas again.
func startVisitor(t *testing.T, c *cluster.Cluster, plan *Plan) {
	c.Up(t)
	its := *plan
	its.Dirs, its.Steps = []string{filepath.Join(c.Mounts[2], filepath.Base(plan.Dirs[0]))}, 30
	awaitPrograms(t, []*process{startProcess(t, &its, Work, plan.Programs+1)})
	stopVisitor(t, c)
	cluster.Wait(t, "all replicas", func() error {
		s, err := c.Status()
		if err == nil && s.Chunks.UnderReplicated > 0 {
			err = fmt.Errorf("%d chunks lack some", s.Chunks.UnderReplicated)
		}
		return err
	})
}

func stopVisitor(t *testing.T, c *cluster.Cluster) {
	c.Signal(t, visitor, syscall.SIGTERM)
	cluster.Wait(t, visitor+" to end", func() error {
		if c.Running(visitor) {
			return errors.New("it is still there")
		}
		return nil
	})
}
