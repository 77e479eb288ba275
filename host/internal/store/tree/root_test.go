package tree_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

func TestRoot(t *testing.T) {
	sent, other := time.Unix(1000, 0), tree.Name("other")
	message := func(at time.Time, headers ...string) *drivers.Delivery {
		d := &drivers.Delivery{ID: "7", Job: "j", EnqueuedAt: at, Headers: drivers.Header{}}
		for i := 0; i < len(headers); i += 2 {
			d.Headers[headers[i]] = []string{headers[i+1]}
		}
		return d
	}
	later := sent.Add(time.Hour)
	for name, c := range map[string]struct {
		a, b *drivers.Delivery
		same bool
	}{
		"an id that is sent again": {message(sent), message(later), false},
		"a replay":                 {message(sent), message(later, abi.HeaderReplays, "1", abi.HeaderFirstEnqueued, sent.Format(time.RFC3339Nano)), true},
		"two tickets":              {message(sent, abi.HeaderTicket, "a"), message(sent, abi.HeaderTicket, "b"), false},
		"a copy with its ticket":   {message(sent, abi.HeaderTicket, "a"), message(later, abi.HeaderTicket, "a"), true},
		"a task":                   {message(sent, "task", "t", "id", "7"), message(later, "task", "t", "id", "7"), true},
		"a producer's own header":  {message(sent), message(sent, tree.RootHeader, other), true},
		"two follow-up messages":   {message(sent, tree.RootHeader, other, abi.HeaderParent, "1"), message(later, tree.RootHeader, other, abi.HeaderParent, "2"), true},
	} {
		if a, b := tree.Root("q", c.a), tree.Root("q", c.b); (a == b) != c.same || !tree.IsMark(a) {
			t.Errorf("%s: the marks are %s and %s", name, a, b)
		}
	}
}
