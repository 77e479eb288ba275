package limit_test

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// alone starts a limiter with a file. enters reports whether a tenant's message may start now.
func alone(t *testing.T, file string, l limit.Limit) (enters func(tenant string) bool, stop func()) {
	log := slog.New(slog.DiscardHandler)
	h := &host{fleet: &fleet{T: t}}
	h.Limiter = limit.New(limit.Options{Bucket: limit.AloneWithFile(file, log), Host: "a", Lease: lease, Logger: log})
	return func(tenant string) bool {
		c := h.Claim("job", []limit.Limit{l}, message(tenant), func() {})
		_, ok := c.Enter(context.Background())
		c.Quit()
		return ok
	}, h.start()
}

var hourly = limit.Limit{Starts: 1, Per: time.Hour, Key: byTenant}

func TestRatesOutliveTheHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "rates.json")
		enters, stop := alone(t, file, hourly)
		first := enters("a")
		synctest.Wait()
		afterCrash, stopSecond := alone(t, file, hourly)
		if !first || afterCrash("a") {
			t.Error("a crash forgets the rate")
		}
		stopSecond()              // only one host may write the file
		second := enters("b\xff") // during the pause after a write
		stop()
		enters, _ = alone(t, file, hourly)
		if !second || enters("a") || enters("b\xff") || !enters("c") {
			t.Error("a restart forgets the rates, or mixes them up")
		}
		time.Sleep(time.Hour)
		if !enters("a") {
			t.Error("no start after an hour")
		}
	})
}

func TestRateByAFastClockLastsNoLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "rates.json")
		const halfAnHourAfterEight = `{"format":1,"saved":"2000-01-01T08:00:00Z",` +
			`"rates":[{"group":"am9iIHJhdGUgMWgwbTBzIGhlYWRlcjpUZW5hbnQ9YQ==","due":946715400000000000}]}`
		if err := os.WriteFile(file, []byte(halfAnHourAfterEight), 0o600); err != nil {
			t.Fatal(err)
		}
		enters, _ := alone(t, file, hourly)
		early := enters("a")
		time.Sleep(30 * time.Minute)
		if due := enters("a"); early || !due {
			t.Errorf("entered at once: %t, and after half an hour: %t; want only the second", early, due)
		}
	})
}

func TestFastRatesAndSlotsNeedNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "rates.json")
		for _, l := range []limit.Limit{{Starts: 100, Per: time.Second}, {Running: 1}} {
			enters, stop := alone(t, file, l)
			ok := enters("a")
			stop()
			if _, err := os.Stat(file); !ok || !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%+v: %t, %v", l, ok, err)
			}
		}
	})
}

// The first text is stored. A change that makes it fail needs a new format (docs/reference/compatibility.md).
func TestFilesOfRates(t *testing.T) {
	for _, tt := range []struct {
		text          string
		enters, stays bool
	}{
		{`{"format":1,"rates":[{"group":"am9iIHJhdGUgMWgwbTBzIGhlYWRlcjpUZW5hbnQ9YQ==","due":946686600000000000}]}`, false, false},
		{``, true, false},
		{`{"format":2}`, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "rates.json")
			if err := os.WriteFile(file, []byte(tt.text), 0o600); err != nil {
				t.Fatal(err)
			}
			enters, stop := alone(t, file, hourly)
			got, other := enters("a"), enters("b")
			stop()
			if text, err := os.ReadFile(file); err != nil || got != tt.enters || !other || (string(text) == tt.text) != tt.stays {
				t.Errorf("%s: entered %t and %t; the file has %s, %v", tt.text, got, other, text, err)
			}
		})
	}
}
