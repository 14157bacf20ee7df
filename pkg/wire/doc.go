// Package wire encodes the messages between lcfs processes: the control plane's protobuf services
// (control.proto) and the data plane's frames. It makes no decisions and keeps no connection.
//
// Processes announce features to one another (as in Hello.forgets), and act on these alone. The
// version of lcfs (as in Hello.build) is for the status. Attach.version never changes.
package wire

//go:generate protoc --go_out=../.. --go_opt=module=lcfs --go-grpc_out=../.. --go-grpc_opt=module=lcfs -I../.. pkg/wire/control.proto
