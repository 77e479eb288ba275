package bytesize_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
)

func TestText(t *testing.T) {
	for n, want := range map[uint64]string{
		0: "0 bytes", 1025: "1025 bytes", 1 << 10: "1 KiB", 1536 << 10: "1536 KiB", 64 << 20: "64 MiB",
		3<<19 + 1: "1.5 MiB", 4 << 30: "4 GiB",
	} {
		if got := bytesize.Text(n); got != want {
			t.Errorf("%d: %q, want %q", n, got, want)
		}
	}
}
