package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lcfs/pkg/client"
	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// keyFile holds this machine's keys for the volume. It lies beside identity.pem.
const keyFile = "volume.key"

// keyringFile holds the last keyring that this machine saw: the list of members who can open the
// volume.
const keyringFile = "keyring"

// joinedFile marks a cluster that this machine has joined with a token, as opposed to a mount's own
// cluster.
const joinedFile = "joined"

// dataFile holds the path of the data directory of a mount's own cluster.
const dataFile = "data-dir"

// keyRemedy is the remedy for a missing or wrong key.
const keyRemedy = "put the right file back, or run 'lcfs key restore' with a recovery copy"

// membership holds this machine's files for one cluster, from DIR/CID: identity.pem, volume.key,
// keyring, masters and perhaps joined.
type membership struct {
	dir      string
	identity *pki.Identity
	keys     *keys.Identity
	masters  []string
}

func defaultStateDir() string { return filepath.Join(configDir(), "keys") }

func stateDirFlag(cmd *cobra.Command, to *string) {
	cmd.Flags().StringVar(to, "state-dir", defaultStateDir(), "directory of this machine's identities and keys")
}

func mastersFlag(cmd *cobra.Command, to *[]string) {
	cmd.Flags().Var(addresses{to}, "master", "HOST:PORT of a master; several for several masters")
}

// addresses is a flag value that lists masters.
type addresses struct{ to *[]string }

func newAddressList(to *[]string) pflag.Value { return addresses{to} }

func (a addresses) String() string {
	if a.to == nil || len(*a.to) == 0 {
		return "" // tells pflag that there is no default
	}
	return "[" + strings.Join(*a.to, ",") + "]"
}

func (a addresses) Type() string { return "stringSlice" }

// Set appends the addresses in list.
func (a addresses) Set(list string) error {
	for _, addr := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' }) {
		if strings.Contains(addr, "/") {
			return errors.New("want HOST or HOST:PORT")
		}
		*a.to = append(*a.to, withPort(addr))
	}
	return nil
}

// withPort adds the masters' default port to an address that has no port.
func withPort(addr string) string {
	if _, _, err := net.SplitHostPort(addr); err == nil {
		return addr
	}
	return net.JoinHostPort(strings.Trim(addr, "[]"), "9400")
}

// members lists the directories of the clusters that this machine has joined.
func members(dir string) []string {
	// the pattern is well-formed
	found, _ := filepath.Glob(filepath.Join(dir, "*", pki.IdentityFile))
	for i := range found {
		found[i] = filepath.Dir(found[i])
	}
	return found
}

// joinedElsewhere returns the masters of each cluster that is not a mount's own. A cluster joined
// with an earlier version has no joinedFile, but usually has an address other than loopback.
func joinedElsewhere(dir string) (all [][]string) {
	for _, dir := range members(dir) {
		b, _ := os.ReadFile(filepath.Join(dir, "masters"))
		masters := strings.Fields(string(b))
		_, err := os.Stat(filepath.Join(dir, joinedFile))
		if err == nil || slices.ContainsFunc(masters,
			func(addr string) bool { return !strings.HasPrefix(addr, "127.") }) {
			all = append(all, masters)
		}
	}
	return all
}

// findMember reads this machine's membership in the cluster of these masters. Without masters, it
// reads the only membership.
func findMember(ctx context.Context, dir string, masters []string) (*membership, error) {
	found := members(dir)
	if len(found) == 0 {
		return nil, &failure{what: "find this machine's identity", why: "there is no identity in " + dir, status: exitFailure,
			cause:  lcfs.NotFound,
			remedy: "join with the token that 'lcfs token create --role client' prints on a master: lcfs mount --join - MOUNTPOINT"}
	}
	if len(masters) == 0 {
		if len(found) > 1 {
			return nil, fail("find this machine's identity", fmt.Errorf("this machine has joined %d clusters", len(found)),
				"choose one with --master HOST:PORT")
		}
		return current(loadMember(found[0]))
	}
	cid, err := askClusterID(ctx, masters)
	if err != nil {
		if len(masters) > 1 {
			return nil, fail("reach a master", lcfs.Errorf("connect", lcfs.KindOf(err), "none answers at %s",
				strings.Join(masters, ", ")), "start the masters; if they are gone for good, see docs/BROKEN.md")
		}
		return nil, fail("reach a master", err, "")
	}
	if !slices.Contains(found, filepath.Join(dir, cid)) {
		return nil, fail("reach a master", fmt.Errorf("%s is of a cluster that this machine has not joined",
			masters[0]), remedies[lcfs.Unauthenticated])
	}
	return current(loadMember(filepath.Join(dir, cid)))
}

// current refuses an identity whose certificate the masters would refuse.
func current(m *membership, err error) (*membership, error) {
	if err == nil {
		err = fail("use this machine's identity", m.identity.Usable(time.Now()),
			"if that is right, join again with a new token, which keeps the volume's key: lcfs mount --join - MOUNTPOINT")
	}
	return m, err
}

// askClusterID asks the masters for the id of their cluster. The answer is not authenticated: it
// only selects the identity to try.
func askClusterID(ctx context.Context, masters []string) (cid string, err error) {
	for _, addr := range masters {
		if cid, err = askClusterIDAt(ctx, addr); err == nil {
			return cid, nil
		}
	}
	return "", err
}

func askClusterIDAt(ctx context.Context, addr string) (string, error) {
	const patience = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return "", lcfs.E("connect", lcfs.Unavailable, err)
	}
	defer raw.Close()
	conn := tls.Client(raw, &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"},
		InsecureSkipVerify: true}) //nolint:gosec // nothing is sent
	if err := conn.HandshakeContext(ctx); err == nil {
		if uris := conn.ConnectionState().PeerCertificates[0].URIs; len(uris) == 1 {
			return uris[0].Host, nil
		}
	}
	if ctx.Err() != nil {
		return "", lcfs.Errorf("connect", lcfs.KindOf(ctx.Err()), "%s does not answer; see its log, or start it again", addr)
	}
	return "", lcfs.Errorf("connect", lcfs.Unavailable, "%s is no master; correct the address", addr)
}

// loadMember reads one of the directories that members lists.
func loadMember(dir string) (*membership, error) {
	m := &membership{dir: dir}
	var err error
	if m.identity, err = pki.Load(dir); err != nil {
		return nil, fail("read this machine's identity", err,
			"restore the file, or remove it and join again with a new token")
	}
	if m.keys, err = keys.LoadIdentity(filepath.Join(dir, keyFile)); err != nil {
		return nil, fail("read the volume's key", err, keyRemedy)
	}
	if b, err := os.ReadFile(filepath.Join(dir, "masters")); err == nil {
		m.masters = strings.Fields(string(b))
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, fail("read the masters' addresses", err, "")
	}
	return m, nil
}

// joinCluster enrols this machine with a token, and saves the new membership. It writes nothing if
// the token is refused.
func joinCluster(ctx context.Context, dir string, t pki.Token) (*membership, error) {
	if err := admitsMounts(t); err != nil {
		return nil, err
	}
	dir = filepath.Join(dir, t.CID.String())
	old, is := enrolled(dir)
	// joining again is allowed if the authority has been replaced or the machine was removed
	if is && (old == nil || pki.Fingerprint(old.CA) == t.CAFingerprint &&
		(&membership{identity: old}).known(ctx, t.Masters[0])) {
		return nil, fail("join the cluster", fmt.Errorf("this machine has joined it already (%s)", dir),
			"leave out --join and choose it with --master "+strings.Join(t.Masters, ","))
	}
	return enrol(ctx, dir, t)
}

// admitsMounts refuses a token for another role.
func admitsMounts(t pki.Token) error {
	if pki.Admits(t.Role, lcfs.RoleClient) {
		return nil
	}
	return fail("join the cluster", fmt.Errorf("the token is for a %s", t.Role),
		"make one with 'lcfs token create --role client'")
}

// enrol gets a certificate, and saves it in dir with the other files of a membership. It keeps a
// key that is there.
func enrol(ctx context.Context, dir string, t pki.Token) (*membership, error) {
	m := &membership{dir: dir, masters: t.Masters}
	identity, reply, err := client.Network{}.Enrol(ctx, t, lcfs.RoleClient, "", "", "")
	if err != nil {
		return nil, fail("join the cluster", err, "")
	}
	m.identity = identity
	if len(reply.Masters) > 0 {
		m.masters = reply.Masters
	}
	path := filepath.Join(m.dir, keyFile)
	if m.keys, err = keys.LoadIdentity(path); errors.Is(err, lcfs.NotFound) {
		if m.keys, err = keys.NewIdentity(); err == nil {
			m.keys.Volume = t.VID
			err = m.keys.Save(path)
		}
	}
	if err == nil {
		err = m.saveMasters(m.masters)
	}
	if err == nil {
		err = identity.Save(m.dir)
	}
	return m, fail("keep identity", err, "make the directory writable, then join with a new token")
}

// enrolled reports whether dir holds an identity that has not expired. An unreadable identity
// counts, too, and is returned as nil.
func enrolled(dir string) (identity *pki.Identity, is bool) {
	identity, err := pki.Load(dir)
	return identity, err == nil && identity.Usable(time.Now()) == nil || err != nil && lcfs.KindOf(err) != lcfs.NotFound
}

// saveMasters records the masters' addresses, if they have changed.
func (m *membership) saveMasters(masters []string) error {
	path := filepath.Join(m.dir, "masters")
	old, _ := os.ReadFile(path)
	if slices.Equal(slices.Sorted(slices.Values(masters)), slices.Sorted(strings.FieldsSeq(string(old)))) {
		return nil
	}
	return disk.Replace(path, []byte(strings.Join(masters, "\n")+"\n"))
}

func (m *membership) markJoined() error {
	return fail("keep identity", disk.Replace(filepath.Join(m.dir, joinedFile), nil), "make the directory writable")
}

func (m *membership) saveKeys(k *keys.Identity) error { return k.Save(filepath.Join(m.dir, keyFile)) }

// keepDataDir records the data directory of a mount's own cluster. Only predecessor reads the
// record, so errors are ignored.
func (m *membership) keepDataDir(data string) {
	path := filepath.Join(m.dir, dataFile)
	if was, err := os.ReadFile(path); err != nil || string(was) != data {
		_ = disk.Replace(path, []byte(data))
	}
}

// predecessor returns the membership directory of another cluster that had its data in the same
// place, or "".
func (m *membership) predecessor(data string) string {
	for _, dir := range members(filepath.Dir(m.dir)) {
		if was, err := os.ReadFile(filepath.Join(dir, dataFile)); err == nil && string(was) == data && dir != m.dir {
			return dir
		}
	}
	return ""
}
