package csi

import (
	"context"
	"errors"
	"testing"
)

// TestLossFailsAllJobs: the mount tells only one job of a loss, which may be another job's.
func TestLossFailsAllJobs(t *testing.T) {
	loss := errors.New("lost")
	mount := func(context.Context) (err error) {
		err, loss = loss, nil
		return err
	}
	s := &syncs{turn: make(chan struct{}, 1)}
	first, second := s.beginJob(mount), s.beginJob(mount)
	if first(t.Context()) == nil || second(t.Context()) == nil {
		t.Error("a job counts as durable after a loss")
	}
	if err := s.beginJob(mount)(t.Context()); err != nil {
		t.Errorf("a later job: %v", err)
	}
}
