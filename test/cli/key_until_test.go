package cli

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"lcfs/pkg/keys"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestUntil lets a guest's key expire. The leader ends the guest's mount while the owner is away,
// and the owner's next mount changes the volume's key.
func TestUntil(t *testing.T) {
	h := newHome(t)
	h.expectsLoss = true
	h.mount(t, "first")
	owner := h.mountNewVolume(t, "hr")
	h.write(t, "hr/file", "content")
	h.says(t, h.command("key", "invite", "--mount", owner, "--until", "2020-01-01"), 2, "in the future")
	invitation, wait := harness.StartInviter(t,
		h.command("key", "invite", "--mount", owner, "--label", "bob", "--read-only", "--until", "30d"))
	guest := h.mountGuest(t, "bob", "--volume", "hr", "--state-dir", "@/keys-bob", "--join", invitation)
	_, err := wait()
	must(t, err)
	wantContent(t, guest+"/file", "content")
	slots := keySlots(t, h, owner)
	wantText(t, h.run(t, "key", "list", "--mount", owner),
		"(may only read) (until "+slots["bob"].Until.Format(time.DateOnly))

	limit := func(label, until string) []string {
		return []string{"key", "add", "--mount", owner, "--until", until, slots[label].Recipient, slots[label].Member}
	}
	h.says(t, h.command(limit("creator", "1d")...), 1, "made the volume")
	h.says(t, h.command(append(limit("bob", "1d"), "--projects")...), 1, "only its time")
	h.run(t, limit("bob", "never")...)
	if s := keySlots(t, h, owner)["bob"]; !s.Until.IsZero() || !s.ReadOnly {
		t.Errorf("without a limit: %+v", s)
	}
	// on a busy machine, the time may be over before the mount has the request
	cluster.Wait(t, "a short limit", func() error { return h.command(limit("bob", "3s")...).Run() })
	h.run(t, "umount", owner)
	cluster.Wait(t, "the end of the guest's mount", func() error {
		if _, err := os.ReadFile(guest + "/file"); !errors.Is(err, syscall.EACCES) {
			return fmt.Errorf("reading gives %v", err)
		}
		return nil
	})

	h.run(t, "mount", "--volume", "hr", owner)
	cluster.Wait(t, "a new key without the guest", func() error {
		b, err := os.ReadFile(onlyMatch(t, h.path("@/keys/volumes/hr/*/keyring")))
		must(t, err)
		k, err := keys.ParseKeyring(b)
		must(t, err)
		if epoch, _ := k.Epochs(); epoch != 2 || len(k.Slots()) != 1 {
			return fmt.Errorf("epoch %d has %d slots", epoch, len(k.Slots()))
		}
		return nil
	})
}
