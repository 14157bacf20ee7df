package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"lcfs/pkg/wait"
)

const (
	deliveryTimeout = time.Minute
	maxOutput       = 2000 // bytes of a command's output that a test shows
)

// deliver hands a message to the receiver. The error is fit for a log. output, which may be nil,
// gets what a command prints; that may quote a secret.
func (s *Settings) deliver(ctx context.Context, m message, output io.Writer) error {
	limited, cancel := wait.WithTimeout(ctx, deliveryTimeout)
	defer cancel()
	var err error
	if s.URL != "" {
		err = post(limited, s.URL, m)
	} else {
		err = runCommand(limited, s.Command, m, output)
	}
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return errors.New("the receiver has not taken the message within a minute")
	}
	return err
}

func runCommand(ctx context.Context, command string, m message, output io.Writer) error {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", `eval "$LCFS_COMMAND"`) // ps shows arguments to all users
	cmd.Env = append(os.Environ(), "LCFS_COMMAND="+command, "LCFS_SUBJECT="+m.subject(), "LCFS_KIND="+m.kind,
		"LCFS_HEALTH="+m.health)
	locale := cmp.Or(os.Getenv("LC_ALL"), os.Getenv("LC_CTYPE"), os.Getenv("LANG"), "C")
	if locale == "C" || locale == "POSIX" { // s-nail would refuse the text, which is UTF-8
		cmd.Env = append(cmd.Env, "LC_ALL=C.UTF-8")
	}
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = "/", strings.NewReader(m.text()), output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second // sendmail may leave a process that delivers, and that has the output open
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("the command has failed: %w", err)
	}
	return nil
}

func post(ctx context.Context, address string, m message) error {
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(m.encode()))
	if err != nil {
		return errors.New("the address is not valid")
	}
	q.Header.Set("Content-Type", "application/json")
	q.Header.Set("User-Agent", "lcfs")
	q.Close = true
	// A redirect would drop the message and report success, or give the address to another host.
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	r, err := client.Do(q)
	if err != nil {
		return fmt.Errorf("the receiver cannot be reached: %s", explainWithoutAddress(err))
	}
	r.Body.Close()
	switch r.StatusCode / 100 {
	case 2:
		return nil
	case 3:
		return fmt.Errorf("the receiver redirects (%d), but lcfs needs the final address", r.StatusCode)
	}
	return fmt.Errorf("the receiver answers %d %s", r.StatusCode, http.StatusText(r.StatusCode))
}

// explainWithoutAddress uses no text of err, because even the name of a host may be the secret.
func explainWithoutAddress(err error) string {
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return "the name of its host is not found"
	} else if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "this machine does not trust its certificate"
	} else if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	return "it gives no valid answer"
}

// headBuffer keeps the first maxOutput bytes that it gets.
type headBuffer struct{ kept []byte }

func (h *headBuffer) Write(b []byte) (int, error) {
	h.kept = append(h.kept, b[:min(len(b), maxOutput-len(h.kept))]...)
	return len(b), nil
}
