package s3

import (
	"context"
	"crypto/rand"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// Source is the server's package and version.
const Source = "github.com/versity/versitygw/cmd/versitygw@v1.8.0"

var building sync.Mutex

// Program returns the path of the server's program.
func Program(t testing.TB) string {
	t.Helper()
	building.Lock()
	defer building.Unlock()
	path, version, _ := strings.Cut(Source, "@")
	build := exec.Command("bash", "-ec", `. scripts/lib.sh; need_go; CGO_ENABLED=0 go_tool versitygw "$0" "$1"`,
		version, path)
	build.Dir = filepath.Dir(harness.Text(t, exec.Command("go", "env", "GOMOD")))
	return harness.Text(t, build)
}

// Server is a server that runs until its test ends, as one of its users sees it.
type Server struct {
	Addr                 string
	Dir                  string // has a directory for each bucket, with a file for each object
	AccessKey, SecretKey string

	command []string // runs the program in the server's network
	socket  string   // reaches the server from any network
}

// Start starts a server on loopback.
func Start(t testing.TB) *Server {
	t.Helper()
	return StartAt(t, nil, cluster.FreeAddress())
}

// StartAt starts a server at an address. netnsPrefix is a command that executes its arguments in
// another network, such as nsenter.
func StartAt(t testing.TB, netnsPrefix []string, addr string) *Server {
	t.Helper()
	top, err := os.MkdirTemp("", "s3-") // short enough for a socket
	must(t, err)
	harness.RunAtEnd(t, `rm -rf "$0"`, top)
	s := &Server{Addr: addr, Dir: top + "/buckets", AccessKey: rand.Text(), SecretKey: rand.Text(),
		command: slices.Concat(netnsPrefix, []string{Program(t)}), socket: top + "/socket"}
	for _, dir := range []string{s.Dir, top + "/versions", top + "/users"} {
		must(t, os.Mkdir(dir, 0o700))
	}
	var said strings.Builder
	cmd := s.newCommand("--quiet", "--keep-alive", "--port", addr, "--port", s.socket, "--iam-dir", top+"/users",
		"posix", "--versioning-dir", top+"/versions", s.Dir)
	cmd.Stderr, cmd.SysProcAttr = &said, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		if _ = cmd.Wait(); t.Failed() {
			t.Logf("the S3 server said: %.2000s", &said)
		}
	})
	cluster.Wait(t, "the S3 server answers", func() error {
		_, err := s.Client().ListBuckets(t.Context())
		return err
	})
	return s
}

func (s *Server) newCommand(args ...string) *exec.Cmd {
	cmd := exec.Command(s.command[0], slices.Concat(s.command[1:], args)...)
	cmd.Env = []string{"ROOT_ACCESS_KEY=" + s.AccessKey, "ROOT_SECRET_KEY=" + s.SecretKey, "PATH=" + os.Getenv("PATH")}
	return cmd
}

// AddUser returns the server as a new user sees it, who has only the rights that policies give.
func (s *Server) AddUser(t testing.TB) *Server {
	t.Helper()
	user := *s
	user.AccessKey, user.SecretKey = rand.Text(), rand.Text()
	harness.Output(t, s.newCommand("admin", "--access", s.AccessKey, "--secret", s.SecretKey,
		"--endpoint-url", "http://"+s.Addr,
		"create-user", "--role", "user", "--access", user.AccessKey, "--secret", user.SecretKey))
	return &user
}

// Env returns the variables that give lcfs the user's credentials.
func (s *Server) Env() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + s.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s.SecretKey, "AWS_SESSION_TOKEN=",
		"AWS_REGION=", "AWS_DEFAULT_REGION="}
}

// Client returns a client with the user's credentials.
func (s *Server) Client() *minio.Client {
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", s.socket) }
	c, err := minio.New(s.Addr, &minio.Options{Creds: credentials.NewStaticV4(s.AccessKey, s.SecretKey, ""),
		Region: "us-east-1", MaxRetries: 1, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}})
	if err != nil {
		panic(err) // the test has given no valid address
	}
	return c
}

// MakeBucket makes a bucket, and returns its address for lcfs. Only a locked bucket has versions.
func (s *Server) MakeBucket(t testing.TB, name string, locked bool) (address string) {
	t.Helper()
	must(t, s.Client().MakeBucket(t.Context(), name, minio.MakeBucketOptions{ObjectLocking: locked}))
	return "s3+http://" + s.Addr + "/" + name
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
