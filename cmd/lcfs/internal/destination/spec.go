package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"lcfs/cmd/lcfs/internal/bucket"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
)

const maxCredentials = 16 << 10 // bytes of all together; a session token has some thousand

// Spec has all that a process needs to reach a destination. Its JSON has the credentials.
type Spec struct {
	Address      string `json:"address" toml:"address"`
	Region       string `json:"region,omitempty" toml:"region,omitempty"`
	AccessKey    string `json:"access_key,omitempty" toml:"access-key,omitempty"`
	SecretKey    string `json:"secret_key,omitempty" toml:"secret-key,omitempty"`
	SessionToken string `json:"session_token,omitempty" toml:"session-token,omitempty"`
	Style        string `json:"addressing_style,omitempty" toml:"addressing-style,omitempty"`
	StorageClass string `json:"storage_class,omitempty" toml:"storage-class,omitempty"`
}

// Resolve returns the destination that an address or a saved name means. A bucket gets its saved
// credentials, or else those of the environment, or else those that the user types.
func Resolve(ctx context.Context, arg string) (Spec, error) {
	s, err := Find(arg)
	if err == nil {
		err = s.CompleteCredentials(ctx)
	}
	return s.Spec, err
}

// String returns the address.
func (s Spec) String() string { return s.Address }

// IsDirectory reports whether the address is a path.
func (s Spec) IsDirectory() bool { return filepath.IsAbs(s.Address) }

// Open returns the destination. It makes no request.
func (s Spec) Open() (offsite.Destination, error) { return s.OpenLimited(0) }

// OpenLimited is Open with a limit for the bytes that are sent; 0 is none.
func (s Spec) OpenLimited(bytesPerSecond int64) (offsite.Destination, error) {
	limit := offsite.NewLimiter(bytesPerSecond)
	if s.IsDirectory() {
		return offsite.NewDirectory(s.Address, limit), nil
	}
	_, c, err := parseBucket(s.Address)
	if err != nil {
		return nil, err
	}
	c.Region, c.AccessKey, c.SecretKey, c.SessionToken = s.Region, s.AccessKey, s.SecretKey, s.SessionToken
	c.Style, c.StorageClass, c.Limit, c.Warn = s.Style, s.StorageClass, limit, s.warn
	return bucket.New(c)
}

func (s Spec) warn(text string) {
	fmt.Fprintln(os.Stderr, "lcfs: warning: "+cli.EscapeMessage(s.Address+": "+text))
}

// ReadEnvironment replaces a bucket's credentials, region and style by those of the environment.
func (s *Spec) ReadEnvironment() {
	if s.IsDirectory() {
		return
	}
	get := func(name string) string { return strings.TrimSpace(os.Getenv(name)) }
	s.Region = cmp.Or(get("AWS_REGION"), get("AWS_DEFAULT_REGION"), s.Region)
	s.Style = cmp.Or(strings.ToLower(get("AWS_S3_ADDRESSING_STYLE")), s.Style)
	if key := get("AWS_ACCESS_KEY_ID"); key != "" {
		s.AccessKey, s.SecretKey, s.SessionToken = key, get("AWS_SECRET_ACCESS_KEY"), get("AWS_SESSION_TOKEN")
	}
}

// CompleteCredentials takes the credentials that a bucket lacks from the environment, or asks. It
// also takes those of the environment if the server refuses the saved ones, and accepts these.
func (s *Spec) CompleteCredentials(ctx context.Context) error {
	if s.IsDirectory() {
		return nil
	}
	fresh := *s
	switch fresh.ReadEnvironment(); {
	case s.SecretKey == "":
		*s = fresh
	case fresh.SecretKey == "" || fresh.SecretKey == s.SecretKey && fresh.AccessKey == s.AccessKey:
	case lcfs.KindOf(s.tryListing(ctx)) == lcfs.AccessDenied && fresh.tryListing(ctx) == nil:
		*s = fresh
		s.warn("the server refuses the saved credentials, so this command uses those of the environment; " +
			"'lcfs offsite add' saves them")
	}
	err := askIfEmpty(ctx, "access key", &s.AccessKey)
	if err == nil {
		err = askIfEmpty(ctx, "secret key", &s.SecretKey)
	}
	all := s.Region + s.AccessKey + s.SecretKey + s.SessionToken
	if len(all) > maxCredentials || strings.ContainsFunc(all, func(r rune) bool { return r < ' ' }) {
		err = errors.New("they are too long, or have several lines")
	}
	return cli.Fail("read the credentials for "+s.Address, err, "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
}

// tryListing makes a small request that every user of a destination may make.
func (s Spec) tryListing(ctx context.Context) error {
	d, err := s.Open()
	if err != nil {
		return err
	}
	return d.List(ctx, offsite.PartialFolder, func(offsite.File) error { return nil })
}

func askIfEmpty(ctx context.Context, what string, value *string) (err error) {
	if *value == "" && cli.CanAsk() {
		fmt.Fprintf(os.Stderr, "The bucket's %s (not shown): ", what)
		*value, err = cli.ReadHidden(ctx)
		fmt.Fprintln(os.Stderr)
	}
	if *value = strings.TrimSpace(*value); err == nil && *value == "" {
		return fmt.Errorf("the %s is missing", what)
	}
	return err
}
