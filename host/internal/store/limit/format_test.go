package limit_test

import (
	"fmt"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// The keys and values in these tests are format 1. A change that makes them fail needs a new format
// (docs/reference/compatibility.md).
const (
	slotsKey = "job running header:Tenant=a"
	rateKey  = "job rate 1h0m0s header:Tenant=a"
)

var (
	twoRunning = limit.Limit{Running: 2, Key: byTenant}
	oneAnHour  = limit.Limit{Starts: 1, Per: time.Hour, Key: byTenant}
)

// enterBeside lets a message ask for room in a bucket that has these entries. It returns the entry of key afterwards.
func enterBeside(t *testing.T, l limit.Limit, key string, entries map[string]string) (entered bool, entry string) {
	t.Helper()
	h := newFleet(t).host("new")
	defer h.start()()
	for key, value := range entries {
		if err := h.bucket.Put(t.Context(), []byte(key), []byte(value), 0); err != nil {
			t.Fatal(err)
		}
	}
	c := h.Claim("job", []limit.Limit{l}, message("a"), func() {})
	if _, entered = c.Enter(t.Context()); entered {
		defer c.Leave()
	} else {
		defer c.Quit()
	}
	value, err := h.bucket.Get(t.Context(), []byte(key))
	if err != nil {
		t.Fatal(err)
	}
	return entered, string(value)
}

func TestStoredEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if entered, _ := enterBeside(t, twoRunning, slotsKey, map[string]string{slotsKey: `{"old":2}`, "host/old": "name"}); entered {
			t.Error("a message ran although another host has all slots")
		}
		entered, entry := enterBeside(t, twoRunning, slotsKey, map[string]string{slotsKey: `{"old":1}`, "host/old": "name"})
		if !entered || !regexp.MustCompile(`^\{"\w+":1,"old":1\}$`).MatchString(entry) {
			t.Errorf("with a free slot: entered %v, and the entry is %s", entered, entry)
		}
		due := fmt.Sprint(time.Now().Add(time.Hour).UnixNano())
		if entered, entry := enterBeside(t, oneAnHour, rateKey, nil); !entered || entry != due {
			t.Errorf("the first start: entered %v, and the entry is %s, want %s", entered, entry, due)
		}
		if entered, _ := enterBeside(t, oneAnHour, rateKey, map[string]string{rateKey: due}); entered {
			t.Error("a message ran although another host has taken the start")
		}
	})
}

func TestNewerEntriesAreLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const newer = `{"format":2}`
		for key, l := range map[string]limit.Limit{slotsKey: twoRunning, rateKey: oneAnHour} {
			if entered, entry := enterBeside(t, l, key, map[string]string{key: newer}); entered || entry != newer {
				t.Errorf("%s: entered %v, and the entry is %s", key, entered, entry)
			}
		}
	})
}
