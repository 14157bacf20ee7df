package clientcmd

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/sshport"
	"lcfs/fs"
	"lcfs/pkg/wait"
)

// portRun is one run of sftp --listen.
type portRun struct {
	volumeFlags
	address string
	asJSON  bool
	clients sync.Map // the context of each client, with the function that ends it
}

// portLogin has all that a person enters in an SFTP program.
type portLogin struct {
	Host           string `json:"host"`
	Port           int    `json:"port"`
	User           string `json:"user"`
	Password       string `json:"password"`
	PasswordFile   string `json:"password_file"`
	Fingerprint    string `json:"fingerprint"`
	FingerprintMD5 string `json:"fingerprint_md5"`
	KnownHosts     string `json:"known_hosts"`
}

func (p *portRun) servePort(cmd *cobra.Command, text string) error {
	address, err := sshport.ParseAddress(text)
	if err != nil {
		return cli.UsageError(cmd, "--listen %.100q: %v", text, err)
	}
	listener, err := address.Listen()
	if err != nil {
		return cli.Fail("listen at "+address.String(), cli.InnermostError(err),
			"if your own 'lcfs sftp' does not have that port, send no password to it, and choose another with --listen PORT")
	}
	defer listener.Close()
	return p.useWatched(cmd, true, p.watchOutages, func(ctx context.Context, s session) error {
		login, err := sshport.LoadLogin(s.member.Dir)
		if err != nil {
			return cli.Fail("prepare the login", err, "check the room and the permissions of "+s.member.Dir)
		}
		at := listener.Addr().(*net.TCPAddr)
		if err := p.printLogin(cmd, portLogin{Host: at.IP.String(), Port: at.Port, User: "lcfs", Password: login.Password,
			PasswordFile: filepath.Join(s.member.Dir, sshport.PasswordFile), Fingerprint: login.Fingerprint(),
			FingerprintMD5: login.FingerprintMD5(), KnownHosts: login.FormatKnownHost(at.String())}); err != nil {
			return cli.Fail("print the login", err, "check the standard output")
		}
		sshport.Serve(ctx, listener, login, func(ctx context.Context, channel io.ReadWriter) error {
			ctx, end := context.WithCancel(ctx)
			defer end()
			p.clients.Store(ctx, end)
			defer p.clients.Delete(ctx)
			err := s.serveClient(ctx, cmd, channel)
			if ctx.Err() == nil {
				cli.Report(cmd.ErrOrStderr(), cli.Fail("serve SFTP", err, "connect again"))
			}
			return err
		})
		_ = s.Sync(s.calls)  // the clients have heard of its losses, which Close would report again
		return s.calls.Err() // nil after Ctrl-C, which is the usual end
	})
}

// watchOutages is the watcher that gives up only on the present clients, since a laptop may be away
// from its servers for days. The volume begins a new session by itself when they answer again.
func (p *portRun) watchOutages(ctx context.Context, cmd *cobra.Command, v *fs.Volume) error {
	const forElection = 10 * time.Second // one master may be wrong while the others elect
	for p.watchServers(ctx, cmd, v) != nil {
		if v.Refusal() != nil && wait.Sleep(ctx, forElection) == nil {
			if err := v.Refusal(); err != nil {
				return err
			}
			continue
		}
		for _, end := range p.clients.Range {
			cmd.PrintErrln("lcfs: a connection ends, as the servers stay away (--timeout); connect again later")
			end.(context.CancelFunc)()
		}
	}
	return nil
}

const loginText = `Enter this in your SFTP program:

  protocol:    SFTP
  host:        %s
  port:        %d
  user:        %s
  password:    %s
  fingerprint: %s (ssh-ed25519)
               MD5:%s

Pin the host key: at the first connection, compare the fingerprint, and let the program save it.
Accept no other key later: another user of this machine could be waiting for the password.
GNOME's programs check no key on this address, so the pin does not protect them.
For OpenSSH, lftp and rclone, add this line to known_hosts:

  %s

Serving until Ctrl-C.
`

// printLogin keeps the password out of a log file and the journal, which other users may read.
func (p *portRun) printLogin(cmd *cobra.Command, l portLogin) error {
	if p.asJSON {
		return cli.PrintJSON(cmd.OutOrStdout(), l)
	}
	if out, err := os.Stdout.Stat(); err != nil || out.Mode()&(os.ModeCharDevice|os.ModeNamedPipe) == 0 {
		l.Password = "in the file " + cli.EscapeMessage(l.PasswordFile)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), loginText, l.Host, l.Port, l.User, l.Password, l.Fingerprint,
		l.FingerprintMD5, l.KnownHosts)
	return err
}
