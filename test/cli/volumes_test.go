package cli

import "testing"

// createVolume creates a further volume in the home's cluster, which has to run, and returns the
// token for its owner.
func (h *home) createVolume(t *testing.T, name string, args ...string) string {
	t.Helper()
	return h.run(t, append([]string{"volume", "create", name}, args...)...)
}

// mountNewVolume creates a further volume, and mounts it at @/NAME until the test ends.
func (h *home) mountNewVolume(t *testing.T, name string, args ...string) string {
	t.Helper()
	return h.mountGuest(t, name, "--volume", name, "--join", h.createVolume(t, name, args...))
}

// mountGuest is mount for a process that needs the cluster of another mount, and so has to end
// before that one.
func (h *home) mountGuest(t *testing.T, name string, args ...string) string {
	t.Helper()
	point := h.mount(t, name, args...)
	t.Cleanup(func() { _ = h.command("umount", point).Run() }) // the test may have unmounted it
	return point
}
