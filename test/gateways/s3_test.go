package gateways

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"lcfs/test/cluster"
	"lcfs/test/harness/machine"
	"lcfs/test/harness/s3"
)

const s3Address = "127.0.0.1:7070"

// TestS3 follows docs/gateways/s3.md on two machines, and checks what the page promises. The
// gateways have a volume of their own. The servers are on a, which also has an ordinary mount.
func TestS3(t *testing.T) {
	machines := startMachines(t, "a", "b")
	program := buildVersitygw(t)
	a, b := machines[0], machines[1]
	createCluster(t, a)
	joinS3Volume(t, a, b)
	a.Run(t, "lcfs mount --volume s3 /mnt/team")
	for _, m := range machines {
		copyFile(t, m, program, "/usr/local/bin/versitygw")
		m.Run(t, "chmod 755 /usr/local/bin/versitygw; ln -s /usr/local/bin/versitygw /usr/bin") // Run's PATH
		followPage(t, m, "gateways/s3.md", "Start the gateway")
	}
	one, two := connectS3(t, a, s3Address), connectS3(t, b, s3Address)

	t.Run("join", func(t *testing.T) { s3Join(t, one, two) }) // first: no compaction moves bytes yet
	t.Run("clients", func(t *testing.T) {
		if said := followPage(t, a, "gateways/s3.md", "Use it"); !strings.Contains(said, "no errors were found") {
			t.Error("restic has not checked its data")
		}
		a.Run(t, `mkdir tree; cp -r /etc/samba /etc/apt tree; head -c 11M /dev/urandom >"tree/odd ä+%.bin"
rclone sync --s3-upload-cutoff 5M tree lcfs:first/tree; rclone check --download tree lcfs:first/tree`)
	})
	t.Run("long keys", func(t *testing.T) { s3LongKeys(t, one) })
	t.Run("snapshots", func(t *testing.T) { s3Snapshots(t, one) })
	t.Run("races", func(t *testing.T) { s3Races(t, one, two) })
	t.Run("users", func(t *testing.T) { s3Users(t, one, two) })
	t.Run("interrupted join", func(t *testing.T) { s3InterruptedJoin(t, one) })
	t.Run("service", func(t *testing.T) { s3Service(t, two) })
	t.Run("TLS and power cut", func(t *testing.T) { s3PowerCut(t, one, s3OpenWithTLS(t, two, a)) })
}

// joinS3Volume makes the volume s3 for two gateways, as docs/16-volumes.md says.
func joinS3Volume(t *testing.T, creator, other *machine.Machine) {
	const join = " | lcfs mount --volume s3 --join - /mnt/lcfs-s3"
	creator.Run(t, "lcfs volume create s3"+join)
	token := creator.Run(t, "lcfs token create --volume s3")
	creator.Run(t, other.Run(t, "echo "+token+join+` 2>&1 | grep -o "lcfs key add [^']*"`))
	creator.Run(t, "lcfs umount /mnt/lcfs-s3")
}

// buildVersitygw returns the path of the versitygw that the page installs. The machines have no
// network, so the host builds the program, once.
func buildVersitygw(t *testing.T) string {
	words := strings.Fields(codeBlocks(t, "gateways/s3.md", "Install versitygw", "sh")[0])
	if installed := words[len(words)-1]; installed != s3.Source {
		t.Fatalf("the page installs %s, but the tests use %s", installed, s3.Source)
	}
	return s3.Program(t)
}

// s3Gateway is a client of the gateway on a machine.
type s3Gateway struct {
	*minio.Client
	m *machine.Machine
}

// newS3Client returns a client that connects from a machine. With roots, it uses TLS.
func newS3Client(t *testing.T, from *machine.Machine, address, key, secret string, roots *x509.CertPool) *minio.Client {
	transport := &http.Transport{DialContext: from.Dial, TLSClientConfig: &tls.Config{RootCAs: roots}}
	t.Cleanup(transport.CloseIdleConnections)
	client, err := minio.New(address, &minio.Options{Creds: credentials.NewStaticV4(key, secret, ""),
		Region: "us-east-1", Secure: roots != nil, Transport: transport, MaxRetries: 1})
	must(t, err)
	return client
}

func s3Secret(t *testing.T, m *machine.Machine) string {
	return m.Run(t, `. /etc/lcfs/s3.env; echo "$ROOT_SECRET_KEY"`)
}

// connectS3 returns the administrator's client, once the gateway answers.
func connectS3(t *testing.T, m *machine.Machine, address string) s3Gateway {
	g := s3Gateway{newS3Client(t, m, address, "admin", s3Secret(t, m), nil), m}
	g.await(t)
	return g
}

func (g s3Gateway) await(t *testing.T) {
	t.Helper()
	cluster.Wait(t, "the gateway on "+g.m.Name, func() error {
		_, err := g.ListBuckets(t.Context())
		return err
	})
}

func (g s3Gateway) makeBucket(t *testing.T, name string) {
	t.Helper()
	must(t, g.MakeBucket(t.Context(), name, minio.MakeBucketOptions{}))
}

func (g s3Gateway) put(t *testing.T, bucket, key, content string) {
	t.Helper()
	_, err := g.PutObject(t.Context(), bucket, key, strings.NewReader(content), int64(len(content)),
		minio.PutObjectOptions{})
	must(t, err)
}

// get returns an object's content, or the code of the gateway's refusal.
func (g s3Gateway) get(t *testing.T, bucket, key, version string) string {
	t.Helper()
	body, _, _, err := minio.Core{Client: g.Client}.GetObject(t.Context(), bucket, key,
		minio.GetObjectOptions{VersionID: version})
	if refusal := (minio.ErrorResponse{}); errors.As(err, &refusal) {
		return refusal.Code
	}
	must(t, err)
	defer body.Close()
	content, err := io.ReadAll(body)
	must(t, err)
	return string(content)
}

func (g s3Gateway) want(t *testing.T, bucket, key, want string) {
	t.Helper()
	if got := g.get(t, bucket, key, ""); got != want {
		t.Errorf("%s: %s/%s is %.40q (%d bytes), want %.40q (%d)", g.m.Name, bucket, key, got, len(got), want, len(want))
	}
}

func (g s3Gateway) list(t *testing.T, bucket, prefix string) (keys []string) {
	t.Helper()
	for object := range g.ListObjects(t.Context(), bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		must(t, object.Err)
		keys = append(keys, object.Key)
	}
	return keys
}

// s3Upload is an upload whose parts are stored.
type s3Upload struct {
	bucket, key, id, content string
	parts                    []minio.CompletePart
}

// uploadParts sends parts of these sizes through the gateways in turn.
func uploadParts(t *testing.T, bucket, key string, sizes []int, gateways ...s3Gateway) (u s3Upload) {
	id, err := minio.Core{Client: gateways[0].Client}.NewMultipartUpload(t.Context(), bucket, key,
		minio.PutObjectOptions{})
	must(t, err)
	u = s3Upload{bucket: bucket, key: key, id: id}
	for i, size := range sizes {
		content := make([]byte, size)
		rand.Read(content)
		part, err := minio.Core{Client: gateways[i%len(gateways)].Client}.PutObjectPart(t.Context(), bucket, key, id,
			i+1, bytes.NewReader(content), int64(size), minio.PutObjectPartOptions{})
		must(t, err)
		u.content += string(content)
		u.parts = append(u.parts, minio.CompletePart{PartNumber: i + 1, ETag: part.ETag})
	}
	return u
}

func (g s3Gateway) join(t *testing.T, u s3Upload) {
	t.Helper()
	_, err := minio.Core{Client: g.Client}.CompleteMultipartUpload(t.Context(), u.bucket, u.key, u.id, u.parts,
		minio.PutObjectOptions{})
	must(t, err)
}

// s3Join counts the bytes that the only chunkserver moves while parts of odd sizes are joined.
func s3Join(t *testing.T, one, two s3Gateway) {
	moved := func() (n float64) {
		two.m.Run(t, "lcfs sync /mnt/lcfs-s3")
		_, err := fmt.Sscan(one.m.Run(t, `lcfs sync /mnt/lcfs-s3; curl -sf http://127.0.0.1:9412/metrics |
awk '/^lcfs_chunkserver_(appended|read)_bytes_total/ { n += $2 } END { printf "%d", n }'`), &n)
		must(t, err)
		return n
	}
	one.makeBucket(t, "large")
	start := moved()
	u := uploadParts(t, "large", "object", []int{5<<20 + 1, 5<<20 + 4099, 7}, one, two)
	before := moved()
	if before-start < float64(len(u.content)) {
		t.Fatalf("the chunkserver has counted %v bytes for parts of %d", before-start, len(u.content))
	}
	one.join(t, u)
	if n := moved() - before; n != 0 {
		t.Errorf("the join has read or written %v bytes", n)
	}
	two.want(t, "large", "object", u.content)
}

// s3InterruptedJoin leaves an upload as a gateway does that dies during the join. When this test
// fails, versitygw has mended the exception that the page describes.
func s3InterruptedJoin(t *testing.T, g s3Gateway) {
	g.makeBucket(t, "interrupted")
	u := uploadParts(t, "interrupted", "object", []int{7}, g)
	g.m.Run(t, fmt.Sprintf(`cd /mnt/lcfs-s3/s3/buckets/interrupted/.sgwtmp/multipart/*
mv %[1]s %[1]s.$(printf "$(sed 's/../\\x&/g' <<<%[2]s)" | md5sum | cut -c -32)-1.inprogress`, u.id, u.parts[0].ETag))
	g.join(t, u)
	g.want(t, "interrupted", "object", "NoSuchKey")
}

// s3LongKeys finds the longest last part of a key whose object can be replaced.
func s3LongKeys(t *testing.T, g s3Gateway) {
	g.makeBucket(t, "long")
	for length, replaced := range map[int]bool{227: true, 228: false} {
		key := strings.Repeat("k", length)
		g.put(t, "long", key, "old")
		_, err := g.PutObject(t.Context(), "long", key, strings.NewReader("new"), 3, minio.PutObjectOptions{})
		if (err == nil) != replaced {
			t.Errorf("a key of %d bytes is written again: %v", length, err)
		}
	}
}

// s3Snapshots asks for a deleted object. A versitygw on the ordinary mount shows that these
// requests would find it.
func s3Snapshots(t *testing.T, g s3Gateway) {
	g.makeBucket(t, "past")
	g.put(t, "past", "dir/plan", "old secret")
	g.put(t, "past", "dir/other", "keeps the directory")
	g.m.Run(t, "lcfs snapshot create before")
	must(t, g.RemoveObject(t.Context(), "past", "dir/plan", minio.RemoveObjectOptions{}))
	g.m.Run(t, `systemd-run --unit plain -p User=lcfs-s3 -p EnvironmentFile=/etc/lcfs/s3.env \
  versitygw --port 127.0.0.1:7071 posix /mnt/team/s3/buckets`)
	plain := connectS3(t, g.m, "127.0.0.1:7071")
	for _, key := range []string{".snapshots/before/dir/plan", "dir/.snapshots/before/plan"} {
		prefix := strings.TrimSuffix(key, "plan")
		plain.want(t, "past", key, "old secret")
		g.want(t, "past", key, "NoSuchKey")
		if shown, hidden := plain.list(t, "past", prefix), g.list(t, "past", prefix); len(shown) != 2 || hidden != nil {
			t.Errorf("%s lists %q, and %q on an ordinary mount", prefix, hidden, shown)
		}
	}
	g.m.Run(t, "systemctl stop plain")
	if _, err := g.PutObject(t.Context(), "past", ".snapshots/x", strings.NewReader("x"), 1,
		minio.PutObjectOptions{}); err == nil {
		t.Error("a client has made a directory that hides the snapshots from other mounts")
	}
}

// s3Users adds a user through one gateway, and uses the key at the other.
func s3Users(t *testing.T, one, two s3Gateway) {
	said := strings.Fields(followPage(t, one.m, "gateways/s3.md", "Add a user"))
	ann := s3Gateway{newS3Client(t, two.m, s3Address, "ann", said[len(said)-1], nil), two.m}
	ann.put(t, "ann", "hers", "mine")
	one.want(t, "ann", "hers", "mine")
	ann.want(t, "first", "os-release", "AccessDenied")
	one.m.Run(t, `. /etc/lcfs/s3.env; ADMIN_ACCESS_KEY=admin ADMIN_SECRET_KEY=$ROOT_SECRET_KEY \
  versitygw admin --endpoint-url http://`+s3Address+` delete-user --access ann`)
	ann.want(t, "ann", "hers", "InvalidAccessKeyId")
}

// s3Service checks the units: what the gateway can reach, and what it does without its mount.
func s3Service(t *testing.T, g s3Gateway) {
	m := g.m
	if said := m.Run(t, "systemd-analyze verify --man=no /usr/lib/systemd/system/lcfs-s3*.service 2>&1"); said != "" {
		t.Errorf("systemd says of the units: %s", said)
	}
	if conn, err := m.Dial(t.Context(), "tcp", "10.0.0.2:7070"); err == nil {
		conn.Close()
		t.Error("the gateway listens on the network without TLS")
	}
	m.Run(t, `. /etc/lcfs/s3.env; cd /proc/$(systemctl show -P MainPID lcfs-s3); touch /mnt/lcfs-s3/beside
test "$(ls root/mnt/lcfs-s3)" = s3; test "$(grep -c "$ROOT_SECRET_KEY" cmdline)" = 0
test "$(runuser -u lcfs-s3 -- find /etc/lcfs -type f -readable 2>/dev/null)" = /etc/lcfs/lcfs.toml`)
	// The gateway sees no other mount of the volume: neither an earlier one nor a later one.
	m.Run(t, `mount_at() { for dir; do mkdir $dir; mount --bind /mnt/lcfs-s3 $dir; done; }
mount_at /srv/early /usr/share/early; systemctl restart lcfs-s3; mount_at /srv/late /usr/share/late
cd /proc/$(systemctl show -P MainPID lcfs-s3); ls root/mnt/lcfs-s3/s3/buckets >/dev/null
for dir in /{srv,usr/share}/{early,late}; do test -e $dir/beside; test ! -e root$dir/beside; umount -i $dir; done`)
	g.await(t)
	g.makeBucket(t, "service")

	// The bare directory is a trap: it has all that a gateway needs.
	const bare = "find /mnt/lcfs-s3 -type f | wc -l"
	m.Run(t, `systemctl stop lcfs-s3-mount; if systemctl is-active lcfs-s3; then exit 1; fi
mkdir -p /mnt/lcfs-s3/s3/{buckets/service,users,versions}; chown -R lcfs-s3 /mnt/lcfs-s3/s3
mkdir /run/systemd/system/lcfs-s3-mount.service.d; cd /run/systemd/system/lcfs-s3-mount.service.d
printf '[Service]\nType=exec\nExecStart=\nExecStart=/bin/sleep infinity\n' >absent.conf
systemctl daemon-reload; systemctl start lcfs-s3
timeout 120 sh -c 'until journalctl -u lcfs-s3 | grep "is not in a mount of lcfs"; do sleep 0.5; done'
systemctl stop lcfs-s3-mount; rm absent.conf; systemctl daemon-reload; systemctl start lcfs-s3-mount`)
	g.await(t)

	// The mount dies as a whole, and both services come back.
	m.Run(t, `was=$(systemctl show -P MainPID lcfs-s3); kill -KILL $(systemctl show -P MainPID lcfs-s3-mount)
timeout 120 tail --sleep-interval 0.1 --pid $was -f /dev/null`)
	g.await(t)

	// The mount point goes away below the running gateway, which keeps the volume.
	m.Run(t, "umount --lazy --internal-only /mnt/lcfs-s3")
	g.put(t, "service", "key", "in the volume")
	if n := m.Run(t, bare); n != "0" {
		t.Errorf("the bare directory has %s files", n)
	}
	m.Run(t, "systemctl restart lcfs-s3-mount")
	g.await(t)
	g.want(t, "service", "key", "in the volume")
}

// s3OpenWithTLS opens the gateway on b to the network, and returns a client on another machine.
func s3OpenWithTLS(t *testing.T, g s3Gateway, from *machine.Machine) s3Gateway {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{{10, 0, 0, 2}}}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	g.m.WriteFile(t, "/root/cert.pem", cert)
	g.m.WriteFile(t, "/root/key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	followPage(t, g.m, "gateways/s3.md", "Open it to other machines")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	g.Client = newS3Client(t, from, "10.0.0.2:7070", "admin", s3Secret(t, g.m), roots)
	g.await(t)
	g.m.Run(t, `systemctl reload lcfs-s3
timeout 120 sh -c 'until journalctl -u lcfs-s3 | grep "cert reloaded"; do sleep 0.5; done'`)
	return g
}

// s3PowerCut ends a gateway's machine after its answers. The master is away during the last
// request, which a gateway on an ordinary mount would answer all the same.
func s3PowerCut(t *testing.T, survivor, victim s3Gateway) {
	victim.makeBucket(t, "cut")
	victim.put(t, "cut", "replaced", "old")
	victim.put(t, "cut", "deleted", "old")
	u := uploadParts(t, "cut", "joined", []int{100_000}, victim)
	victim.join(t, u)
	victim.put(t, "cut", "replaced", "new")
	must(t, victim.RemoveObject(t.Context(), "cut", "deleted", minio.RemoveObjectOptions{}))
	_, err := victim.PutObject(t.Context(), "cut", "tagged", strings.NewReader("new"), 3,
		minio.PutObjectOptions{UserTags: map[string]string{"kept": "yes"}})
	must(t, err)
	victim.put(t, "cut", "open", "old")

	survivor.m.Run(t, "systemctl stop lcfs-master")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // no answer is right, too
	defer cancel()
	err = victim.RemoveObject(ctx, "cut", "open", minio.RemoveObjectOptions{})
	victim.m.CutPower(t)
	survivor.m.Run(t, "systemctl start lcfs-master")
	if got := survivor.get(t, "cut", "open", ""); got != "NoSuchKey" && (err == nil || got != "old") {
		t.Errorf("the last deletion got the error %v, and the object is %q", err, got)
	}
	survivor.want(t, "cut", "joined", u.content)
	for key, want := range map[string]string{"replaced": "new", "deleted": "NoSuchKey", "tagged": "new"} {
		survivor.want(t, "cut", key, want)
	}
	tags, err := survivor.GetObjectTagging(t.Context(), "cut", "tagged", minio.GetObjectTaggingOptions{})
	if err != nil || tags.String() != "kept=yes" {
		t.Errorf("the tags are %v (%v)", tags, err)
	}
}
