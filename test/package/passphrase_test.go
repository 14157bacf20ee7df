package installed

import (
	"testing"

	"lcfs/test/harness/machine"
)

// passphraseThroughSystemd protects the key of the machine's own volume, which has a line for
// /mnt/data in /etc/fstab. The test stands in for a password agent.
func passphraseThroughSystemd(t *testing.T, m *machine.Machine) {
	m.Run(t, `echo five words that nobody guesses >words
key=$(dirname $(grep -lx /var/lib/lcfs /etc/lcfs/keys/*/data-dir))
lcfs key protect --state-dir $key --new-passphrase-file words
mkdir /mnt/asked
for unit in mnt-data.mount lcfs@mnt-asked; do
  systemctl --no-ask-password start $unit &
  socket=$(timeout 80 sh -c 'until grep -hs ^Socket= /run/systemd/ask-password/ask.*; do sleep 0.05; done')
  /lib/systemd/systemd-reply-password 1 ${socket#Socket=} <words
  wait $!
  systemctl stop $unit
done
lcfs key protect --state-dir $key --remove --passphrase-file words`)
}
