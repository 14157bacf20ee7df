package master

import (
	"slices"
	"testing"

	"google.golang.org/grpc"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// TestAdminRights makes every call of the Admin service, also one that is added later, as a client
// and as a chunkserver. The master refuses all calls but the listed ones.
func TestAdminRights(t *testing.T) { inVirtualTime(t, testAdminRights) }

func testAdminRights(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	var methods []string
	for _, d := range wire.Admin_ServiceDesc.Methods {
		methods = append(methods, d.MethodName)
	}
	for _, d := range wire.Admin_ServiceDesc.Streams {
		methods = append(methods, d.StreamName)
	}
	for _, role := range []lcfs.Role{lcfs.RoleClient, lcfs.RoleChunkserver} {
		open := []string{"Status", "Events", "ShareNote", "ListSnapshots", "TakeSnapshot"}
		if role == lcfs.RoleClient {
			open = append(open, "OpenInvitation", "AwaitGuest", "CloseInvitation", "AnswerInvitation")
		}
		conn, err := memnet.Of(t).DialMaster(m.Addr(), join(t, m, role, ""))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for _, method := range methods {
			err := callWithEmptyRequest(t, conn, wire.Admin_ServiceDesc.ServiceName, method)
			if refused := lcfs.KindOf(err) == lcfs.AccessDenied; refused == slices.Contains(open, method) {
				t.Errorf("a %s calls %s: %v", role, method, err)
			}
		}
	}
}

func callWithEmptyRequest(t *testing.T, conn *grpc.ClientConn, service, method string) error {
	s, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/"+service+"/"+method)
	if err != nil {
		t.Fatal(err)
	}
	empty := &wire.UnderstandsRequest{} // the same bytes as any other empty request
	_ = s.SendMsg(empty)                // RecvMsg has the reason if this fails
	_ = s.CloseSend()
	return wire.FromStatus(s.RecvMsg(empty))
}
