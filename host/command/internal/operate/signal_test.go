package operate

import (
	"testing"

	"github.com/guesthand/guesthand/host"
)

func TestSignalText(t *testing.T) {
	const late = "stored, but could not wake b: too slow\na message that is not woken finds the signal within 15 minutes\n"
	for want, s := range map[string]host.Signalled{
		"stored; no message waits for this signal now\n": {},
		"sent to a, b\n":     {Waited: []string{"a", "b"}},
		"sent to a\n" + late: {Waited: []string{"a", "b"}, NotWoken: []string{"b"}, Why: "too slow"},
		late:                 {Waited: []string{"b"}, NotWoken: []string{"b"}, Why: "too slow"},
	} {
		if got := signalText(s); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
