//go:build !linux || portable

package keyfilecmd

import (
	"context"

	"github.com/spf13/cobra"

	"lcfs/pkg/lcfs"
)

// Only Linux has mounts.

func hasMounts(context.Context) bool                         { return false }
func refuseOlderMounts(context.Context, lcfs.VolumeID) error { return nil }
func disableLoginMounts(*cobra.Command, []string)            {}
