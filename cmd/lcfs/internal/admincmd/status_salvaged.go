package admincmd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/internal/status"
)

// findSalvagedDirs returns the directories in which mounts have kept undone changes. Only mounts
// can find them, because names are sealed. So findSalvagedDirs asks this machine's mounts of the
// cluster, one for each volume. It skips a mount that is cut off and answers too late.
func (s *statusReport) findSalvagedDirs(ctx context.Context) []string {
	const patience = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	host, _ := os.Hostname()
	all, asked := []string{}, map[string]bool{}
	for _, p := range daemon.Processes(ctx) {
		for _, point := range p.Mounts {
			ours := slices.ContainsFunc(s.Mounts, func(m status.Mount) bool {
				return m.MountPoint == point && m.Host == host && m.State == "live"
			})
			if !ours || asked[p.Volume] {
				continue
			}
			dirs, err := p.SalvagedDirs(ctx, daemon.Request{Mount: point})
			if err != nil {
				continue
			}
			asked[p.Volume] = true
			for _, dir := range dirs {
				all = append(all, filepath.Join(point, dir))
			}
		}
	}
	return all
}

// printJSON prints the masters' JSON unchanged, plus the field lost_found, which only mounts know.
func (s *statusReport) printJSON(w io.Writer, fromMasters []byte) error {
	more, err := json.Marshal(s.LostFound)
	if err != nil {
		return err
	}
	unclosed := bytes.TrimSuffix(bytes.TrimSpace(fromMasters), []byte("}"))
	_, err = fmt.Fprintf(w, "%s,\"lost_found\":%s}\n", unclosed, more)
	return err
}
