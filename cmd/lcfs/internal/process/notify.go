package process

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
)

// settleLimit is the time that a process asks of its service manager for stopping: the longest
// normal stop, plus a margin. A process that takes longer hangs.
const settleLimit = 90 * time.Second

// bootLimit is how long a server keeps its service manager waiting for other machines. The boot of
// this machine may wait for the service, while the other machines wait for this one.
const bootLimit = 30 * time.Second

// ServiceManager reports the state of a service to systemd (Type=notify), in the protocol of
// sd_notify(3). For a process that is no such service it is nil, and its methods do nothing.
type ServiceManager struct{ Conn io.Writer }

// Manager returns the service manager that started this process. It removes the address from the
// environment, because child processes are not the service. The worker of a mount reaches the
// manager through its holder instead (ReachManagerThrough).
var Manager = sync.OnceValue(func() *ServiceManager {
	const variable = "NOTIFY_SOCKET"
	addr := os.Getenv(variable)
	_ = os.Unsetenv(variable)
	if addr == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", addr)
	if err != nil {
		fmt.Fprintf(os.Stderr, "cannot tell the service manager at %s how it goes: %v\n", addr, err)
		return nil
	}
	return &ServiceManager{conn}
})

// ReachManagerThrough makes Manager return a manager whose messages go to w.
func ReachManagerThrough(w io.Writer) {
	Manager = func() *ServiceManager { return &ServiceManager{w} }
}

// sendStatus sends a status line for people, and further assignments.
func (m *ServiceManager) sendStatus(status string, more ...string) {
	if m != nil {
		// errors do not matter: the manager is gone
		_, _ = m.Conn.Write([]byte(strings.Join(append(more, "STATUS="+status), "\n")))
	}
}

// ReportReady reports that the service can be used, with a status line.
func (m *ServiceManager) ReportReady(status string) { m.sendStatus(status, "READY=1") }

// ReportReadySoon reports the server as ready after bootLimit at the latest, with the status waits.
// The server calls the returned function once it really serves.
func (m *ServiceManager) ReportReadySoon(ctx context.Context, waits string) (ready func(status string)) {
	var mu sync.Mutex
	serves := false
	late := time.AfterFunc(bootLimit, func() {
		mu.Lock()
		defer mu.Unlock()
		if !serves && ctx.Err() == nil {
			m.ReportReady(waits)
		}
	})
	return func(status string) {
		late.Stop()
		mu.Lock()
		defer mu.Unlock()
		serves = true
		m.ReportReady(status)
	}
}

// ReportFailure puts the error into the service's status line, where people look first.
func (m *ServiceManager) ReportFailure(err error) { m.sendStatus(cli.OneLine(err)) }

// AskForTime reports why the start takes long, and asks the manager to keep waiting.
func (m *ServiceManager) AskForTime(status string) {
	m.sendStatus(status, fmt.Sprint("EXTEND_TIMEOUT_USEC=", settleLimit.Microseconds()))
}

// ReportStopAfter reports that the service is stopping once ctx ends, and asks for time to stop.
func (m *ServiceManager) ReportStopAfter(ctx context.Context, status string) {
	if m != nil {
		context.AfterFunc(ctx, func() {
			m.sendStatus(status, "STOPPING=1", fmt.Sprint("EXTEND_TIMEOUT_USEC=", settleLimit.Microseconds()))
		})
	}
}
