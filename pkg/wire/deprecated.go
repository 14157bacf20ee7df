package wire

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"
)

// Three fields were released under two names each: ChunkRow.Settled and Synced, KeepAlive.Unsettled
// and Pending, KeepAlive.Settling and Returning. Protobuf allows one name for a field, so
// deprecated.sed adds the old names to the generated structs, and this file connects them. Decoding
// fills both names. Encoding takes the old name if a program has changed it, and else the new one.

// GetSettled returns the length that all replicas have synced.
//
// Deprecated: use GetSynced.
func (x *ChunkRow) GetSettled() uint32 {
	if x != nil && x.Settled != x.decoded.settled {
		return x.Settled
	}
	return x.GetSynced()
}

// GetUnsettled returns the number of commands without a result.
//
// Deprecated: use GetPending.
func (x *KeepAlive) GetUnsettled() uint32 {
	if x != nil && x.Unsettled != x.decoded.unsettled {
		return x.Unsettled
	}
	return x.GetPending()
}

// GetSettling reports whether the mount is returning leases.
//
// Deprecated: use GetReturning.
func (x *KeepAlive) GetSettling() bool {
	if x != nil && x.Settling != x.decoded.settling {
		return x.Settling
	}
	return x.GetReturning()
}

// renamed is a message that has fields under old names.
type renamed interface {
	generated() protoreflect.Message // the message without the old names
	// appendDeprecatedFields encodes the old names that a program has changed. Behind the rest of
	// the message, they override the new names: the last value of a field counts.
	appendDeprecatedFields(b []byte) []byte
	fillDeprecatedFields() // copies the new names to the old ones
}

func (x *ChunkRow) appendDeprecatedFields(b []byte) []byte {
	return appendIfChanged(b, 4, uint64(x.GetSettled()), uint64(x.GetSynced()))
}

func (x *KeepAlive) appendDeprecatedFields(b []byte) []byte {
	b = appendIfChanged(b, 2, uint64(x.GetUnsettled()), uint64(x.GetPending()))
	return appendIfChanged(b, 4, protowire.EncodeBool(x.GetSettling()), protowire.EncodeBool(x.GetReturning()))
}

func appendIfChanged(b []byte, field protowire.Number, value, encoded uint64) []byte {
	if value == encoded {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), value)
}

func (x *ChunkRow) fillDeprecatedFields() { x.Settled, x.decoded.settled = x.Synced, x.Synced }

func (x *KeepAlive) fillDeprecatedFields() {
	x.Unsettled, x.decoded.unsettled = x.Pending, x.Pending
	x.Settling, x.decoded.settling = x.Returning, x.Returning
}

// ProtoReflect implements proto.Message.
func (x *ChunkRow) ProtoReflect() protoreflect.Message { return withOld{x.generated()} }

// ProtoReflect implements proto.Message.
func (x *KeepAlive) ProtoReflect() protoreflect.Message { return withOld{x.generated()} }

// withOld makes package proto encode, decode and copy a renamed message with oldMethods.
type withOld struct{ protoreflect.Message }

func (withOld) ProtoMethods() *protoiface.Methods { return &oldMethods }

var oldMethods = protoiface.Methods{
	Flags: protoiface.SupportMarshalDeterministic | protoiface.SupportUnmarshalDiscardUnknown,
	Size: func(in protoiface.SizeInput) protoiface.SizeOutput {
		x := in.Message.Interface().(renamed)
		in.Message = x.generated()
		out := in.Message.ProtoMethods().Size(in)
		out.Size += len(x.appendDeprecatedFields(nil))
		return out
	},
	Marshal: func(in protoiface.MarshalInput) (protoiface.MarshalOutput, error) {
		x := in.Message.Interface().(renamed)
		in.Message = x.generated()
		out, err := in.Message.ProtoMethods().Marshal(in)
		out.Buf = x.appendDeprecatedFields(out.Buf)
		return out, err
	},
	Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
		x := in.Message.Interface().(renamed)
		defer x.fillDeprecatedFields()
		in.Message = x.generated()
		return in.Message.ProtoMethods().Unmarshal(in)
	},
	Merge: func(in protoiface.MergeInput) protoiface.MergeOutput {
		from, to := in.Source.Interface().(renamed), in.Destination.Interface().(renamed)
		defer to.fillDeprecatedFields()
		in.Source, in.Destination = from.generated(), to.generated()
		methods := in.Destination.ProtoMethods()
		out := methods.Merge(in)
		// cannot fail: appendDeprecatedFields writes valid fields
		_, _ = methods.Unmarshal(protoiface.UnmarshalInput{Message: in.Destination,
			Buf: from.appendDeprecatedFields(nil), Depth: 1})
		return out
	},
	// proto3 has no required fields
	CheckInitialized: func(protoiface.CheckInitializedInput) (protoiface.CheckInitializedOutput, error) {
		return protoiface.CheckInitializedOutput{}, nil
	},
}
