package nomount

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// login is the JSON of 'lcfs sftp --listen'.
type login struct {
	Host, User, Password, Fingerprint string
	Port                              int
	KnownHosts                        string `json:"known_hosts"`
}

func (l login) address() string { return net.JoinHostPort(l.Host, fmt.Sprint(l.Port)) }

// A port is a running 'lcfs sftp --listen'.
type port struct {
	login
	cmd *exec.Cmd
	log string // the file with its standard error
}

// preparePort lets the command write into its log.
func (m *machine) preparePort(t *testing.T, args ...string) *port {
	t.Helper()
	log, err := os.CreateTemp(m.home, "log")
	check(t, err)
	p := &port{cmd: m.command(t, append([]string{"sftp", "--listen"}, args...)...), log: log.Name()}
	p.cmd.Stderr = log
	t.Cleanup(func() {
		_ = p.cmd.Wait() // the end of the test has killed the command, unless it had ended
		if log.Close(); t.Failed() {
			t.Logf("%s says:\n%s", p.cmd, readText(t, p.log))
		}
	})
	return p
}

func (m *machine) startPort(t *testing.T, args ...string) *port {
	t.Helper()
	p := m.preparePort(t, append(args, "--json")...)
	out, err := p.cmd.StdoutPipe()
	check(t, err, p.cmd.Start())
	check(t, json.NewDecoder(out).Decode(&p.login))
	return p
}

// stop checks that the signal ends the command with 0.
func (p *port) stop(t *testing.T, signal syscall.Signal) {
	t.Helper()
	began := time.Now()
	check(t, p.cmd.Process.Signal(signal))
	err := p.cmd.Wait()
	if took := time.Since(began); took >= cleanUpTime && p.cmd.ProcessState.Exited() {
		t.Skipf("the machine is too busy: the command has ended after %v, with %v", took, err)
	}
	check(t, err)
}

// readsLinksAsOpenSSH matches the versions to which WinSCP, libssh and AsyncSSH all send OpenSSH's
// order.
var readsLinksAsOpenSSH = regexp.MustCompile(`^SSH-2\.0-OpenSSH_[1-9]\.\d`)

// dial accepts only the host key with the login's fingerprint.
func (l login) dial(t *testing.T) (*sftp.Client, error) {
	conn, err := ssh.Dial("tcp", l.address(), &ssh.ClientConfig{
		User: l.User, Auth: []ssh.AuthMethod{ssh.Password(l.Password)},
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			if got := ssh.FingerprintSHA256(key); got != l.Fingerprint {
				return fmt.Errorf("the host key is %s, want %s", got, l.Fingerprint)
			}
			return nil
		}})
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { conn.Close() })
	if !readsLinksAsOpenSSH.Match(conn.ServerVersion()) {
		t.Errorf("clients reverse the links that they upload to %s", conn.ServerVersion())
	}
	return sftp.NewClient(conn)
}

func (l login) connect(t *testing.T) *sftp.Client {
	t.Helper()
	c, err := l.dial(t)
	check(t, err)
	return c
}

// TestPort stops the command while clients are connected, and uses their login after a restart.
func TestPort(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		p := m.startPort(t, cluster.FreeAddress())
		bookmark, mistyped := p.login, p.login
		mistyped.Password += "x"
		if _, err := mistyped.dial(t); err == nil {
			t.Error("the port accepts a wrong password")
		}
		m.run(t, "sftp", "--listen", p.address()).wantRefusal(t, p.address(), "--listen PORT")
		for _, name := range []string{"a", "b", "c"} {
			check(t, upload(p.connect(t), m.remote(name), []byte(name)))
		}
		m.wantSessions(t, 1)
		p.stop(t, syscall.SIGINT)
		m.wantSessions(t, 0)

		p = m.preparePort(t, bookmark.address())
		p.cmd.Stdout = p.cmd.Stderr
		check(t, p.cmd.Start())
		harness.Await(t, "the login", func() bool { return strings.Contains(readText(t, p.log), bookmark.KnownHosts) })
		beginUpload(t, bookmark.connect(t), m.remote("d"))
		if m.kind == windows { // wine hands no SIGTERM to a program
			p.stop(t, syscall.SIGINT)
		} else {
			p.stop(t, syscall.SIGTERM)
		}
		m.wantSessions(t, 0)
		wantContent(t, m.mounted("c"), []byte("c"))
		if log := readText(t, p.log); strings.Contains(log, bookmark.Password) || !strings.Contains(log, "sftp-password") {
			t.Error("the log must name only the file of the password")
		}
		keys := filepath.Dir(m.showKey(t).File)
		for _, name := range []string{"sftp-password", "sftp-host-key"} {
			info, err := os.Stat(filepath.Join(keys, name))
			if check(t, err); info.Mode()&0o007 != 0 {
				t.Errorf("%s has the mode %v", name, info.Mode())
			}
		}
	})
}

func beginUpload(t *testing.T, c *sftp.Client, path string) *sftp.File {
	t.Helper()
	f, err := c.Create(path)
	check(t, err)
	_, err = f.Write(randomBytes(1000))
	check(t, err)
	return f
}

// TestPortOnlyOnLoopback holds the port itself and has no key, so that a fault serves nothing.
func TestPortOnlyOnLoopback(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		held, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		defer held.Close()
		m, number := newMachine(t, c, shared), held.Addr().(*net.TCPAddr).Port
		for _, host := range []string{"", "0.0.0.0", "[::]", "[::ffff:0.0.0.0]"} {
			m.run(t, "sftp", "--listen", fmt.Sprint(host, ":", number)).want(t, 2, "loopback")
		}
		m.run(t, "sftp", fmt.Sprint("--listen=0.0.0.0:", number)).want(t, 2, "loopback")
	})
}

// portScripts upload "tree" as $DIR/s, rename that to $DIR/t, list it, and download it as $BACK.
var portScripts = map[string]string{
	"sftp": `printf '%s\n' "cd $DIR" "put -r tree s" "rename s t" "ls t" "get -r t $BACK" |
SSH_ASKPASS=./askpass SSH_ASKPASS_REQUIRE=force sftp $PINNED -o BatchMode=no -b - -P "$PORT" lcfs@127.0.0.1`,

	"lftp": `LFTP_PASSWORD=$PASSWORD lftp --norc -c "set cmd:fail-exit yes; set net:max-retries 1
set sftp:connect-program 'ssh -a -x $PINNED'; open --env-password -u lcfs sftp://127.0.0.1:$PORT
cd $DIR; mirror -R tree s; mv s t; cls t/; mirror t $BACK"`,

	"rclone": `export RCLONE_CONFIG=$HOME/rclone.conf RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1
rclone config create lcfs sftp host=127.0.0.1 port="$PORT" user=lcfs shell_type=none skip_links=true \
  known_hosts_file=known_hosts pass="$PASSWORD" --obscure >/dev/null
rclone copy tree "lcfs:$DIR/s"
rclone moveto "lcfs:$DIR/s" "lcfs:$DIR/t"
rclone lsf "lcfs:$DIR/t"
rclone copy "lcfs:$DIR/t" "$BACK"`,
}

// TestPortPrograms first pins the key of another port, to show that each program checks the key.
func TestPortPrograms(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		p, other := m.startPort(t, "0"), newMachine(t, m.client, shared).join(t).startPort(t, "0")
		other.stop(t, syscall.SIGINT)
		wrongKey := strings.Replace(other.KnownHosts, fmt.Sprint(":", other.Port), fmt.Sprint(":", p.Port), 1)
		writeTree(t, m.local("tree"), 15)
		// Another process writes the script, or a child of a parallel test could keep it busy.
		harness.Output(t, m.prepare(t, "sh", "-ec", `printf '#!/bin/sh\necho "$PASSWORD"\n' >askpass; chmod +x askpass`))
		for program, script := range portScripts {
			t.Run(program, func(t *testing.T) {
				needProgram(t, program)
				user := m.with("DIR="+m.remote(program), "BACK=back-"+program, "PASSWORD="+p.Password,
					fmt.Sprint("PORT=", p.Port), "LC_ALL=C.UTF-8", "SSH_AUTH_SOCK=",
					"PINNED=-F none -o StrictHostKeyChecking=yes -o UserKnownHostsFile=known_hosts -o IdentityFile=none")
				runWith := func(knownHost string) result {
					writeFile(t, m.local("known_hosts"), []byte(knownHost+"\n"))
					return start(t, user.prepare(t, "sh", "-ec", script))()
				}
				check(t, os.Mkdir(m.mounted(program), 0o755))
				if r := runWith(wrongKey); r.status == 0 || !strings.Contains(r.said, "key") {
					t.Fatalf("status %d with a wrong host key\n%s", r.status, r.said)
				}
				if r := runWith(p.KnownHosts).want(t, 0); !strings.Contains(r.out, "d6") {
					t.Errorf("the list has no d6:\n%s", r.out)
				}
				wantNames(t, m.mounted(program), "t")
				wantSame(t, m.local("tree"), m.mounted(program+"/t"))
				wantSame(t, m.local("tree"), m.local("back-"+program))
			})
		}
		p.stop(t, syscall.SIGINT)
	})
}

func TestPortAfterSleep(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		m := newMachine(t, c, cluster.New(t, cluster.Config{Chunkservers: 1, Replicas: 1, Mounts: 1})).join(t)
		p := m.startPort(t, "0")
		conn, old, round := p.connect(t), m.wantSessions(t, 1)[0], 0
		var interrupted *sftp.File
		// The masters end a silent session only if its lease is in another machine's way.
		cluster.Wait(t, "the end of the session", func() error {
			round++
			dir := fmt.Sprint(round)
			check(t, conn.Mkdir(m.remote(dir)))
			interrupted = beginUpload(t, conn, m.remote(dir+"/film"))
			cluster.Stop(t, p.cmd.Process.Pid)
			defer func() { check(t, p.cmd.Process.Signal(syscall.SIGCONT)) }()
			m.run(t, "mkdir", m.remote(dir+"/other")).want(t, 0)
			if slices.Contains(m.listSessions(t), old) {
				return errors.New("it stays")
			}
			return nil
		})
		_, _ = interrupted.Write(randomBytes(1000)) // only the close must fail
		if interrupted.Close() == nil {
			t.Error("the interrupted upload succeeds")
		}
		for name, c := range map[string]*sftp.Client{"old connection": conn, "new connection": p.connect(t)} {
			check(t, upload(c, m.remote(name), []byte(name)))
			wantContent(t, m.mounted(name), []byte(name))
		}
		m.wantSessions(t, 1)
		p.stop(t, syscall.SIGINT)
		m.wantSessions(t, 0)
	})
}

func TestPortOutlastsServers(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		own := cluster.New(t, cluster.Config{Chunkservers: 1, Replicas: 1, Mounts: 1})
		m := newMachine(t, c, own).join(t)
		p := m.startPort(t, "0", "--timeout", "10s")
		idle, busy := p.connect(t), p.connect(t)
		interrupted := beginUpload(t, busy, m.remote("film"))
		own.ExpectLoss(t, "mount-1") // of its session
		own.Kill(t, "master-1")
		own.Kill(t, "chunkserver-1")
		_, _ = interrupted.Write(randomBytes(1000)) // only the close must fail
		if interrupted.Close() == nil {
			t.Error("an upload succeeds without servers")
		}
		_, _ = idle.Wait(), busy.Wait() // any end will do
		if !strings.Contains(readText(t, p.log), "--timeout") {
			t.Error("the log does not say why the connections end")
		}
		own.Up(t)
		cluster.Wait(t, "an upload", func() error { // connections end until the command finds the servers
			conn, err := p.dial(t)
			if err != nil {
				return err
			}
			return upload(conn, m.remote("later"), []byte("later"))
		})
		wantContent(t, m.mounted("later"), []byte("later"))
		p.stop(t, syscall.SIGINT)
		m.wantSessions(t, 0)
	})
}
