package connect_test

import (
	"context"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

func TestAtLeast(t *testing.T) {
	for _, c := range []struct {
		version, minimum string
		want             bool
	}{
		{"2.10.4", "2.10.4", true}, {"2.10.3", "2.10.4", false}, {"2.9.99", "2.10.4", false},
		{"1.99.99", "2.10.4", false},
		{"2.11.0-RC.1", "2.10.4", true}, {"3.10.0-rc.1", "3.10", true}, {"3.9.27", "3.10", false},
		{"3.13", "3.10", true},
		{"7", "7.0", true}, {"4.0.0+1.gabc", "3.10", true}, {"7.2.4.1", "7.2.4", true}, {"", "3.10", false},
		{"nonsense", "3.10", false},
	} {
		if got := connect.AtLeast(c.version, c.minimum); got != c.want {
			t.Errorf("%q, at least %s: %t", c.version, c.minimum, got)
		}
	}
}

// late is a context whose timer does not fire.
type late struct {
	context.Context
	deadline time.Time
}

func (c late) Deadline() (time.Time, bool) { return c.deadline, true }

func TestGaveUp(t *testing.T) {
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, c := range map[string]struct {
		caller context.Context
		want   bool
	}{
		"without a deadline":  {t.Context(), false},
		"before its deadline": {late{t.Context(), time.Now().Add(time.Hour)}, false},
		"at its deadline":     {late{t.Context(), time.Now()}, true},
		"cancelled":           {cancelled, true},
	} {
		if got := connect.GaveUp(c.caller); got != c.want {
			t.Errorf("a caller %s has given up: %t", name, got)
		}
	}
}

func TestBackoff(t *testing.T) {
	for failures, maximum := range map[int]time.Duration{
		0: 50 * time.Millisecond, 1: 100 * time.Millisecond, 4: 800 * time.Millisecond, 5: 1500 * time.Millisecond,
		1000: 1500 * time.Millisecond,
	} {
		if got := connect.Backoff(failures); got < maximum/2 || got >= maximum {
			t.Errorf("after %d failures: %s", failures, got)
		}
	}
}

func TestWithoutSecrets(t *testing.T) {
	for url, want := range map[string]string{
		"nats://u:p@host:4222": "nats://host:4222", "u:p@host:4222": "host:4222", "amqp://host/v": "amqp://host/v",
	} {
		if got := connect.WithoutSecrets(url); got != want {
			t.Errorf("%s: %s, want %s", url, got, want)
		}
	}
}
