package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"
)

// settleLimit is the time that a process asks of its service manager for stopping: the longest
// normal stop, plus a margin. A process that takes longer hangs.
const settleLimit = 90 * time.Second

// bootLimit is how long a server keeps its service manager waiting for other machines. The boot of
// this machine may wait for the service, while the other machines wait for this one.
const bootLimit = 30 * time.Second

// serviceManager reports the state of a service to systemd (Type=notify), in the protocol of
// sd_notify(3). For a process that is no such service it is nil, and its methods do nothing.
type serviceManager struct{ conn io.Writer }

// managerOf returns the service manager that started this process. It removes the address from the
// environment, because child processes are not the service. The worker of a mount reaches the
// manager through its holder instead (reachManagerThrough).
var managerOf = sync.OnceValue(func() *serviceManager {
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
	return &serviceManager{conn}
})

// reachManagerThrough makes managerOf return a manager whose messages go to w.
func reachManagerThrough(w io.Writer) {
	managerOf = func() *serviceManager { return &serviceManager{w} }
}

// sendStatus sends a status line for people, and further assignments.
func (m *serviceManager) sendStatus(status string, more ...string) {
	if m != nil {
		// errors do not matter: the manager is gone
		_, _ = m.conn.Write([]byte(strings.Join(append(more, "STATUS="+status), "\n")))
	}
}

// ready reports that the service can be used, with a status line.
func (m *serviceManager) ready(status string) { m.sendStatus(status, "READY=1") }

// readySoon reports the server as ready after bootLimit at the latest, with the status waits. The
// server calls the returned function once it really serves.
func (m *serviceManager) readySoon(ctx context.Context, waits string) (ready func(status string)) {
	var mu sync.Mutex
	serves := false
	late := time.AfterFunc(bootLimit, func() {
		mu.Lock()
		defer mu.Unlock()
		if !serves && ctx.Err() == nil {
			m.ready(waits)
		}
	})
	return func(status string) {
		late.Stop()
		mu.Lock()
		defer mu.Unlock()
		serves = true
		m.ready(status)
	}
}

// failed puts the error into the service's status line, where people look first.
func (m *serviceManager) failed(err error) { m.sendStatus(oneLine(err)) }

// patient reports why the start takes long, and asks the manager to keep waiting.
func (m *serviceManager) patient(status string) {
	m.sendStatus(status, fmt.Sprint("EXTEND_TIMEOUT_USEC=", settleLimit.Microseconds()))
}

// endsWith reports that the service is stopping once ctx ends, and asks for time to stop.
func (m *serviceManager) endsWith(ctx context.Context, status string) {
	if m != nil {
		context.AfterFunc(ctx, func() {
			m.sendStatus(status, "STOPPING=1", fmt.Sprint("EXTEND_TIMEOUT_USEC=", settleLimit.Microseconds()))
		})
	}
}
