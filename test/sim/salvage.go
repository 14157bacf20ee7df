package sim

import (
	"errors"
	"path"
	"strings"

	"lcfs/pkg/lcfs"
)

const lostFound = "lost+found"

// checkKeptOrSalvaged looks whether all that a program had made is in the volume, or in lost+found,
// once its mount has lived through the end of its session.
func (s *simulation) checkKeptOrSalvaged(w *worker) {
	s.Helper()
	s.eventually("kept", func() error {
		found, err := w.Look(w.Dir())
		places := []map[string][]byte{found}
		for _, dir := range s.listLostAndFound(w.mount) {
			all, lookErr := w.Look(dir)
			err = errors.Join(err, lookErr)
			place := map[string][]byte{}
			for name, content := range all {
				place[strings.TrimPrefix(name, dir+"/")] = content
			}
			places = append(places, place)
		}
		if err == nil {
			err = w.Kept(places...)
		}
		return err
	})
}

func (s *simulation) listLostAndFound(m *mount) (dirs []string) {
	s.Helper()
	ino, _, err := m.resolvePath(lostFound)
	if lcfs.KindOf(err) == lcfs.NotFound {
		return nil
	}
	must(s.T, err)
	list, _, err := m.files.List(bg, ino)
	must(s.T, err)
	for _, e := range list {
		dirs = append(dirs, path.Join(lostFound, e.Name))
	}
	return dirs
}

// removeLostAndFound removes lost+found: everything in it has been looked at.
func (s *simulation) removeLostAndFound(m *mount) {
	s.Helper()
	found, err := m.Look(lostFound)
	must(s.T, err)
	s.removeNames(m, found)
}
