package heal

import "path/filepath"

// KeyDir returns the key directory of the mounts.
func (w *CheckedCluster) KeyDir() string {
	found, err := filepath.Glob(filepath.Join(w.Dir, "state", "*", "volume.key"))
	if len(found) != 1 {
		w.Fatalf("the mounts have the keys %q, %v", found, err)
	}
	return filepath.Dir(found[0])
}
