package ownership_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestCustomerOfALetter(t *testing.T) {
	taken := time.Unix(1000, 0)
	owners := ownership.Owners(func(job string) ownership.Owner {
		return map[string]ownership.Owner{"sync": {Customer: "owner", Since: taken}}[job]
	})
	c := &config.Config{Customer: "json:/customer"}
	q := &config.Queue{Fair: "header:Turn", Jobs: map[string]string{"alias": "sync"}}
	named, turn := []byte(`{"customer":"named"}`), drivers.Header{"Turn": {"fair"}}
	large := []byte(`{"text":"` + strings.Repeat("x", 1<<20) + `","customer":"named"}`)
	for name, test := range map[string]struct {
		letter drivers.DeadLetter
		want   string
	}{
		"the owner comes first":       {drivers.DeadLetter{Job: "sync", Payload: named, Headers: turn, Enqueued: taken}, "owner"},
		"the queue names the handler": {drivers.DeadLetter{Job: "alias"}, "owner"},
		"sent to an earlier owner":    {drivers.DeadLetter{Job: "sync", Payload: named, Enqueued: taken.Add(-time.Second)}, "named"},
		"then the setting customer":   {drivers.DeadLetter{Job: "own", Payload: named, Headers: turn}, "named"},
		"a large payload":             {drivers.DeadLetter{Job: "own", Payload: large, Headers: turn}, "named"},
		"then the setting fair":       {drivers.DeadLetter{Job: "own", Headers: turn}, "fair"},
		"no customer":                 {drivers.DeadLetter{Job: "own"}, ""},
	} {
		if got := owners.Letter(c, q, test.letter); got != test.want {
			t.Errorf("%s: Letter() = %q, want %q", name, got, test.want)
		}
	}
}
