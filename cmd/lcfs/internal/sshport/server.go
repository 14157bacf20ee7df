package sshport

import (
	"context"
	"crypto/subtle"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"

	"lcfs/pkg/wait"
)

const (
	maxTries    = 3   // of a password, in one connection
	maxChannels = 256 // of all connections
	acceptPause = 100 * time.Millisecond
	lastWord    = 100 * time.Millisecond // for the answer to the last try
)

// version tells clients that a request for a symbolic link has OpenSSH's order. WinSCP looks for
// that name at the start, and libssh needs a number behind it.
const version = "SSH-2.0-OpenSSH_9.9 lcfs"

// A Handler serves one channel of the subsystem sftp, and returns when ctx ends.
type Handler func(ctx context.Context, channel io.ReadWriter) error

type server struct {
	login    *Login
	handle   Handler
	lobby    lobby
	channels chan struct{} // has a value for each open channel
	running  sync.WaitGroup
}

// Serve accepts connections until ctx ends, and then closes them and the listener.
func Serve(ctx context.Context, listener net.Listener, login *Login, handle Handler) {
	s := &server{login: login, handle: handle, channels: make(chan struct{}, maxChannels)}
	context.AfterFunc(ctx, func() { listener.Close() })
	for ctx.Err() == nil {
		conn, err := listener.Accept()
		if err != nil {
			_ = wait.Sleep(ctx, acceptPause) // the loop ends with ctx
			continue
		}
		g := s.lobby.admit(conn, login.hostKey)
		s.running.Go(func() { s.serveConnection(ctx, g) })
	}
	s.running.Wait()
}

// configureLogin admits each user name, as the port has one user. It counts only the passwords as
// tries, since a client may first offer all keys of its agent.
func (s *server) configureLogin(g *guest) *ssh.ServerConfig {
	config, tries := &ssh.ServerConfig{ServerVersion: version, MaxAuthTries: -1}, 0
	config.AddHostKey(g)
	config.PasswordCallback = func(_ ssh.ConnMetadata, typed []byte) (*ssh.Permissions, error) {
		pasted := strings.TrimSpace(string(typed))
		if tries < maxTries && subtle.ConstantTimeCompare([]byte(pasted), []byte(s.login.Password)) == 1 {
			return nil, nil
		}
		if tries++; tries == maxTries {
			_ = g.conn.SetReadDeadline(time.Now().Add(lastWord)) // fails only if the connection is closed
		}
		return nil, errors.New("the password is wrong")
	}
	return config
}

func (s *server) serveConnection(ctx context.Context, g *guest) {
	defer g.conn.Close()
	defer context.AfterFunc(ctx, func() { g.conn.Close() })()
	_, offers, requests, err := ssh.NewServerConn(g.conn, s.configureLogin(g))
	s.lobby.release(g)
	if err != nil {
		return
	}
	s.running.Go(func() { ssh.DiscardRequests(requests) })
	for offer := range offers { // a failed answer ends the loop, too
		if offer.ChannelType() != "session" {
			_ = offer.Reject(ssh.Prohibited, "lcfs forwards nothing")
			continue
		}
		select {
		case s.channels <- struct{}{}:
			s.running.Go(func() {
				s.serveChannel(ctx, offer)
				<-s.channels
			})
		default:
			_ = offer.Reject(ssh.ResourceShortage, "lcfs has too many connections")
		}
	}
}

// serveChannel grants one request for SFTP, and refuses all others.
func (s *server) serveChannel(ctx context.Context, offer ssh.NewChannel) {
	channel, requests, err := offer.Accept()
	if err != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	isServing := false
	for request := range requests { // until the channel is closed
		isGranted := !isServing && asksForSFTP(request)
		_ = request.Reply(isGranted, nil)
		if isGranted {
			isServing = true
			s.running.Go(func() { endChannel(channel, s.handle(ctx, channel)) })
		}
	}
}

func asksForSFTP(request *ssh.Request) bool {
	var subsystem struct{ Name string }
	return request.Type == "subsystem" && ssh.Unmarshal(request.Payload, &subsystem) == nil && subsystem.Name == "sftp"
}

// endChannel sends an exit status, without which scp reports a failure.
func endChannel(channel ssh.Channel, result error) {
	var exit struct{ Status uint32 }
	if result != nil {
		exit.Status = 1
	}
	_, _ = channel.SendRequest("exit-status", false, ssh.Marshal(exit)) // the client may be gone
	channel.Close()
}
