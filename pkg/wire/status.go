package wire

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/pkg/lcfs"
)

// kindCode is the gRPC status code of lcfs.Kind 0. gRPC itself uses 17 codes.
const kindCode = 1000

// ToStatus converts an error for a gRPC handler to return. FromStatus recovers its Kind, its
// text and its remedy.
func ToStatus(err error) error {
	if err == nil {
		return nil
	}
	return status.Error(codes.Code(kindCode+uint32(lcfs.KindOf(err))), err.Error())
}

// wrongServer marks an error, and keeps its text. The mark never travels to another process.
type wrongServer struct{ error }

func (w wrongServer) Unwrap() error { return w.error }

// wrongServerStatus is a marked error of a gRPC call.
type wrongServerStatus struct{ mark wrongServer }

func (w wrongServerStatus) Error() string              { return w.mark.Error() }
func (w wrongServerStatus) Unwrap() error              { return w.mark }
func (w wrongServerStatus) GRPCStatus() *status.Status { return status.Convert(w.mark.error) }

// ToWrongServerStatus is ToStatus for a call that was never sent, because this process has refused
// the server's certificate.
func ToWrongServerStatus(err error) error { return wrongServerStatus{wrongServer{ToStatus(err)}} }

// IsWrongServer reports whether a call has failed because the server at the address is no master
// of this cluster. The error has kind Unauthenticated, but no master has refused the caller: treat
// the wanted master as unavailable, and try the other addresses.
func IsWrongServer(err error) bool {
	_, is := errors.AsType[wrongServer](err)
	return is
}

const fromMaster = "master" // the Op of the errors from FromStatus

// FromMaster reports whether err came from a call to a master, not from this process.
func FromMaster(err error) bool {
	for e := (*lcfs.Error)(nil); errors.As(err, &e); err = e.Err {
		if e.Op == fromMaster {
			return true
		}
	}
	return false
}

// FromStatus turns the error of a gRPC call into an *lcfs.Error: with the Kind that ToStatus has
// sent, or one for gRPC's own error.
func FromStatus(err error) error {
	if err == nil {
		return nil
	}
	s := status.Convert(err)
	switch c := s.Code(); {
	case c >= kindCode && c < kindCode+1<<16:
		kind := lcfs.Kind(c - kindCode)
		cause := RemoteError(kind, s.Message())
		if IsWrongServer(err) {
			cause = wrongServer{cause}
		}
		return lcfs.E(fromMaster, kind, cause)
	case c == codes.Canceled:
		return lcfs.E(fromMaster, lcfs.Interrupted, context.Canceled)
	case c == codes.Unavailable || c == codes.DeadlineExceeded || c == codes.ResourceExhausted:
		return lcfs.E(fromMaster, lcfs.Unavailable, err)
	case c == codes.Unimplemented:
		return lcfs.E(fromMaster, lcfs.VersionMismatch, err)
	}
	return lcfs.E(fromMaster, lcfs.Other, err)
}

// NoAnswer explains to a person why a call had no answer. It returns "" if err is not a gRPC error.
func NoAnswer(err error) string {
	s, is := status.FromError(err)
	if !is || err == nil {
		return ""
	}
	switch s.Code() {
	case codes.DeadlineExceeded:
		return "no answer in time"
	case codes.Unavailable:
		return "no answer"
	case codes.Unimplemented:
		return "the master is of an older release, which cannot do this"
	}
	return s.Message()
}
