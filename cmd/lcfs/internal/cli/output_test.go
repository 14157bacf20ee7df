package cli

import "testing"

func TestSize(t *testing.T) {
	const k, m = 1 << 10, 1 << 20
	for _, c := range []struct {
		n    uint64
		want string
	}{
		{0, "0 B"}, {999, "999 B"}, {1023, "1023 B"}, {k, "1 KiB"}, {k + k/2, "1.5 KiB"},
		{99*m + 98*m/100, "100 MiB"}, {999*m + 95*m/100, "1000 MiB"}, {1010 * m, "1010 MiB"}, {1023 * m, "1023 MiB"},
		{1023*m + 3*m/4, "1 GiB"}, {1024 * m, "1 GiB"}, {12345 * m, "12.1 GiB"}, {1 << 50, "1 PiB"},
		{1<<64 - 1, "16384 PiB"},
	} {
		if got := Size(c.n); got != c.want {
			t.Errorf("size(%d) = %q, want %q", c.n, got, c.want)
		}
	}
}
