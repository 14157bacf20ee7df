package mountcmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/pkg/pki"
)

// settingsNote is the holder's name for the mountSettings.
const settingsNote = "settings"

// mountSettings is what the checks have made of the command line, the configuration and the working
// directory. A worker uses only this, as all those may have changed. Workers of other releases read
// its JSON, which therefore only gains fields.
type mountSettings struct {
	point string // of the first mount
	// identityDir is the membership. The first worker has it only if the masters are those of this
	// machine's cluster, not of an option.
	identityDir string
	dataDir     string // a successor has it only for a cluster of the mount's own
	cacheDir    string // "" = no disk cache

	Masters     []string          `json:"masters,omitempty"`
	Volume      string            `json:"volume,omitempty"` // the name of a further volume
	Zone        string            `json:"zone,omitempty"`
	MemoryLimit int64             `json:"memory_limit,omitempty"` // bytes; 0 = no limit
	CacheSize   int64             `json:"cache_size,omitempty"`   // as fs.CacheConfig.Size
	Show        daemon.Showing    `json:"show"`
	Given       map[string]string `json:"given,omitempty"` // settings that came with -o, as they were written
	Metrics     string            `json:"metrics,omitempty"`
	Pprof       string            `json:"pprof,omitempty"`
	Verbose     bool              `json:"verbose,omitempty"`
	Offsite     *offsiteSettings  `json:"offsite,omitempty"`

	// Only the first worker gets these.
	stateDir string
	Join     string        `json:"join,omitempty"` // the token
	Replicas int           `json:"replicas,omitempty"`
	Wait     time.Duration `json:"wait,omitempty"` // for masters that do not answer
	// HasTypedMaps says that the maps in Show are options, not only settings.
	HasTypedMaps bool `json:"has_typed_maps,omitempty"`
}

// encodedSettings has the paths as bytes, because JSON would change a name that is not UTF-8.
type encodedSettings struct {
	Point       []byte `json:"point"`
	IdentityDir []byte `json:"identity_dir"`
	DataDir     []byte `json:"data_dir,omitempty"`
	StateDir    []byte `json:"state_dir,omitempty"`
	CacheDir    []byte `json:"cache_dir,omitempty"`
	mountSettings
}

func (s *mountSettings) encode() (json.RawMessage, error) {
	return json.Marshal(encodedSettings{Point: []byte(s.point), IdentityDir: []byte(s.identityDir),
		DataDir: []byte(s.dataDir), StateDir: []byte(s.stateDir), CacheDir: []byte(s.cacheDir), mountSettings: *s})
}

func decodeSettings(r io.Reader) (mountSettings, error) {
	var e encodedSettings
	err := json.NewDecoder(r).Decode(&e)
	s := e.mountSettings
	s.point, s.identityDir, s.dataDir = string(e.Point), string(e.IdentityDir), string(e.DataDir)
	s.stateDir, s.cacheDir = cmp.Or(string(e.StateDir), filepath.Dir(s.identityDir)), string(e.CacheDir)
	return s, cli.Fail("read the settings of the mount", err, "")
}

// hasOwnCluster reports whether the mount runs its own cluster.
func (s *mountSettings) hasOwnCluster() bool { return len(s.Masters) == 0 && s.Join == "" }

// formatNextMount returns the shortest command that mounts m's volume at s.point, without that
// argument.
func (s *mountSettings) formatNextMount(cmd *cobra.Command, m *membership.Membership) string {
	var masters []string
	if s.Volume != "" {
		if len(settings.ListMembershipDirs(s.stateDir)) > 1 {
			masters = m.Masters
		}
	} else if s.dataDir != settings.DefaultDataDir() || cmd.Flags().Changed("data-dir") ||
		membership.ClusterOfMountPoint(cmd, s.stateDir, s.point) != m.Identity.CID {
		masters = m.Masters
	}
	next := strings.TrimSpace("lcfs mount " + membership.FormatMountFlags(s.stateDir, s.Volume, masters))
	if s.Show.Subdir != "" {
		next += " --subdir " + cli.QuoteForShell(s.Show.Subdir)
	}
	return next
}

// forSuccessors returns the settings that the first worker leaves with the holder, once it has
// found the membership m. They hold no token.
func (s *mountSettings) forSuccessors(m *membership.Membership) *mountSettings {
	next := *s
	next.identityDir, next.stateDir, next.Join, next.Replicas, next.Wait = m.Dir, "", "", 0, 0
	if !s.hasOwnCluster() {
		if next.dataDir = ""; len(next.Masters) == 0 {
			next.Masters = m.Masters
		}
	}
	return &next
}

// loadMembership reads the keys, and checks that the mount's own cluster is still in its place: a
// successor must never create a new one.
func (s *mountSettings) loadMembership() (*membership.Membership, error) {
	m, err := membership.Load(s.identityDir)
	if err != nil || s.dataDir == "" {
		return m, err
	}
	dir := s.dataDir
	master, err := pki.Load(filepath.Join(dir, "master"))
	if err == nil && (master.CID != m.Identity.CID || !embedded.Exists(dir)) {
		err = errors.New("the directory no longer holds the mount's cluster")
	}
	return m, cli.Fail("start the cluster in "+dir, err, "put the directory back")
}
