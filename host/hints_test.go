package host_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestHintNamesOneDeadLetter(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+"[handlers.small]\npayload = \"1KiB\"\n")
	hosttest.Install(t, filepath.Join(r.dir, "plugins"), "small", hosttest.Noop(t))
	h := r.start()
	for id, want := range map[string]string{"--all": "guesthand dead drop -- q --all", "order 7": "guesthand dead drop q 'order 7'"} {
		h.end(h.send("small", strings.Repeat("x", 2000), "Guesthand-Id", id))
		// The ledger can have the message's end a moment before the worker lets go of it.
		hosttest.Eventually(t, time.Minute, "the hint "+want, func() bool {
			_, err := h.Cancel(t.Context(), "q", id)
			return err != nil && strings.HasSuffix(err.Error(), want)
		})
	}
}
