package destination

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"lcfs/cmd/lcfs/internal/bucket"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

const addressForms = "write s3://HOST/BUCKET/PREFIX, or the path of a directory"

// remote matches URLs, and the addresses of scp, restic and rclone.
var remote = regexp.MustCompile(`^[^/]+:`)

// IsDestination reports whether arg means a destination, and not a plain file.
func IsDestination(arg string) bool {
	if info, err := os.Stat(arg); err == nil {
		return info.IsDir()
	}
	return strings.Contains(arg, "://") || strings.HasPrefix(arg, "s3:") || isSavedName(arg)
}

// parseAddress returns the one spelling of an address. Its errors do not quote the text, which may
// have a password.
func parseAddress(text string) (address string, err error) {
	switch text = strings.TrimSpace(text); {
	case text == "" || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl):
		err = errors.New("it is empty, or has characters that cannot be printed")
	case remote.MatchString(text):
		address, _, err = parseBucket(text)
	default:
		if address, err = settings.ExpandHome(text); err == nil {
			address, err = filepath.Abs(address)
		}
	}
	if err == nil && len(address) > status.MaxOffsiteAddress {
		err = fmt.Errorf("it is longer than %d bytes", status.MaxOffsiteAddress)
	}
	return address, cli.Fail("read the destination's address", err, addressForms)
}

// parseBucket reads the address of a bucket. The prefix is literal, as in other programs for S3.
func parseBucket(text string) (address string, c bucket.Config, err error) {
	scheme, rest, _ := strings.Cut(text, "://")
	host, folders, _ := strings.Cut(rest, "/")
	scheme, host = strings.ToLower(scheme), strings.ToLower(host)
	parts := strings.FieldsFunc(folders, func(r rune) bool { return r == '/' })
	switch {
	case scheme != "s3" && scheme != "s3+http":
		return "", c, errors.New("lcfs knows only s3://, s3+http:// and directories")
	case strings.ContainsAny(rest, "@?#"):
		return "", c, lcfs.WithRemedy(errors.New("it has @, ? or #"),
			"give credentials and region in AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION")
	case !isHost(host):
		return "", c, errors.New("its host or its port is not valid")
	case len(parts) == 0:
		return "", c, errors.New("it needs both a host and a bucket")
	case slices.Contains(parts, ".") || slices.Contains(parts, ".."):
		return "", c, errors.New("it has . or .. as a folder")
	}
	c = bucket.Config{Host: host, PlainHTTP: scheme == "s3+http", Bucket: parts[0]}
	for _, folder := range parts[1:] {
		c.Prefix += folder + "/"
	}
	return scheme + "://" + host + "/" + strings.Join(parts, "/"), c, nil
}

func isHost(text string) bool {
	u, err := url.Parse("//" + text)
	if err != nil || u.Hostname() == "" {
		return false
	}
	_, err = strconv.ParseUint("0"+u.Port(), 10, 16)
	return err == nil
}
