package mountcmd

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/pkg/units"
)

// CacheHelperName is the name of the worker's child that uses the cache's disk.
const CacheHelperName = "lcfs-cache"

// leastCacheSize has room for more than one chunk, as the cache evicts whole ones.
const leastCacheSize = 128 << 20

// checkCache reads --cache-size and --cache-dir. It does not look at the directory, whose disk may
// hang; the cache makes those checks.
func (o *mountOptions) checkCache(cmd *cobra.Command) error {
	size, isSize := units.ParseSize(o.cacheSize, 1024)
	switch on, isSwitch := units.ParseSwitch(o.cacheSize); {
	case strings.EqualFold(o.cacheSize, "auto"):
	case isSwitch && !on, isSize && size == 0:
		o.cacheDir = ""
		return nil
	case !isSize || size < leastCacheSize || size == math.MaxInt64:
		return cli.UsageError(cmd, "--cache-size cannot be %q: want auto, 0, or at least 128M, such as 20G", o.cacheSize)
	default:
		o.CacheSize = size
	}
	if o.cacheDir == "" {
		return cli.UsageError(cmd, "--cache-dir is empty")
	}
	if err := settings.MakeAbsolute(&o.cacheDir); err != nil {
		return err
	}
	if !strings.HasPrefix(o.cacheDir+"/", o.point+"/") {
		return nil
	}
	if o.CacheSize == 0 && !cmd.Flags().Changed("cache-dir") { // a mount at the home directory
		o.cacheDir = ""
		return nil
	}
	return cli.Fail("mount at "+o.point, fmt.Errorf("the cache directory %s lies in the mount", o.cacheDir),
		"choose a --cache-dir on a local disk")
}

// makeCacheHelperCommand runs this very program, even if an upgrade has replaced its file. The
// helper may outlive the mount, so it gets none of its pipes, directories or secrets.
func makeCacheHelperCommand() *exec.Cmd {
	return &exec.Cmd{Path: "/proc/self/exe", Args: []string{CacheHelperName}, Dir: "/", Env: []string{},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
}

// RunCacheHelper is the program that has the name CacheHelperName.
func RunCacheHelper() error {
	holder.SetName(CacheHelperName)
	return cli.Fail("serve the disk cache", fs.ServeCache(os.Args), "")
}
