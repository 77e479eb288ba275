package config_test

import (
	"math"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/config"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"500ms": 500 * time.Millisecond, "10s": 10 * time.Second, "5 m": 5 * time.Minute, "2h": 2 * time.Hour,
		"1d": 24 * time.Hour, "0": 0, "0s": 0, "-5s": -5 * time.Second, "1h30m": 90 * time.Minute, "1.5s": 1500 * time.Millisecond,
		"10us": 10 * time.Microsecond, "106751d": 106751 * 24 * time.Hour, "30": 30 * time.Second, "-1": -time.Second,
		"5 min": 5 * time.Minute, "1d12h": 36 * time.Hour, "1w": 168 * time.Hour, "1.5d": 36 * time.Hour, " 5m ": 5 * time.Minute,
		"1 Hour 30 minutes": 90 * time.Minute, "-1d 1s": -86401 * time.Second, "30\u00a0sec": 30 * time.Second,
	} {
		if got, err := config.ParseDuration(text); got != want || err != nil {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "soon", "s", "1.5", "1d12", "1 month", "5M", "1,5h", "-", "1d-1h", "15000w 2000d", "106752d", "9223372036854775808ms", "none", "∞s"} {
		if got, err := config.ParseDuration(text); err == nil {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]uint64{
		"0": 0, "1024": 1024, "16KiB": 16 << 10, "64 MiB": 64 << 20, "1GiB": 1 << 30, "18446744073709551615": math.MaxUint64,
		"10MB": 10_000_000, "1.5GiB": 3 << 29, "128Mi": 128 << 20, "64 mib": 64 << 20, "0.1KiB": 102, "512 B": 512, "2kB": 2000,
	} {
		if got, err := config.ParseSize(text); got != want || err != nil {
			t.Errorf("%q: got %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "MiB", "64M", "-1", "1.5", "1,5GiB", "1MiB 1KiB", "18446744073709551616", "17179869184GiB"} {
		if got, err := config.ParseSize(text); err == nil {
			t.Errorf("%q: got %d, want an error", text, got)
		}
	}
}

func TestRate(t *testing.T) {
	for text, want := range map[string]config.Rate{
		"10/s": {N: 10, Per: time.Second}, "100/m": {N: 100, Per: time.Minute}, "1 / h": {N: 1, Per: time.Hour},
		"100/min": {N: 100, Per: time.Minute}, "2000/d": {N: 2000, Per: 24 * time.Hour}, "100/10s": {N: 100, Per: 10 * time.Second},
		"5 per 15 minutes": {N: 5, Per: 15 * time.Minute}, "7/week": {N: 7, Per: 168 * time.Hour},
	} {
		got := handler(t, parse(t, minimal+"[handlers.a]\nrate = \""+text+"\"\n"), "a", nil).Rate
		again := handler(t, parse(t, minimal+"[handlers.a]\nrate = \""+got.String()+"\"\n"), "a", nil).Rate
		if got != want || again != want {
			t.Errorf("%q: got %v, read again %v, want %v", text, got, again, want)
		}
	}
	for _, text := range []string{"", "10", "/s", "10/", "0/s", "-1/s", "1.5/s", "10/5", "10/0s", "10/-1s", "1/month", "1/32d", "2000/ms", "1000001/s", "1/s/s"} {
		if _, err := config.ParseSidecar("a.toml", []byte("rate = \""+text+"\""), false); err == nil {
			t.Errorf("%q: no error", text)
		}
	}
}

func TestFormat(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", 90 * time.Second: "90s", 48 * time.Hour: "2d", 90 * time.Minute: "90m", 1500 * time.Microsecond: "1.5ms",
	} {
		if got := config.FormatDuration(d); got != want {
			t.Errorf("%v: got %s, want %s", d, got, want)
		}
	}
	for n, want := range map[uint64]string{0: "0", 1000: "1000", 64 << 20: "64MiB", 1 << 40: "1024GiB"} {
		if got := config.FormatSize(n); got != want {
			t.Errorf("%d: got %s, want %s", n, got, want)
		}
	}
}

// Nothing panics, and printing a value and parsing it again gives the same value.
func FuzzUnits(f *testing.F) {
	for _, s := range []string{"500ms", "5 m", "1h30m", "-1d", "64MiB", "9223372036854775807ms", "", "0"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if d, err := config.ParseDuration(s); err == nil {
			for _, printed := range []string{config.FormatDuration(d), d.String()} {
				if again, err := config.ParseDuration(printed); again != d || err != nil {
					t.Errorf("%q is %v, its %q is %v, %v", s, d, printed, again, err)
				}
			}
		}
		if n, err := config.ParseSize(s); err == nil {
			if again, err := config.ParseSize(config.FormatSize(n)); again != n || err != nil {
				t.Errorf("%q is %d, its %q is %d, %v", s, n, config.FormatSize(n), again, err)
			}
		}
	})
}

func TestSizeOfABroker(t *testing.T) {
	for written, want := range map[string]string{`"10MB"`: "10000000", `"1.5 GiB"`: "1536MiB", "2048": "2KiB"} {
		c := parse(t, minimal+"[brokers.p]\ndriver = 'pigeon'\nurl = 'pigeon://loft'\nbag = "+written)
		if got := c.Brokers["p"].Settings.Text("bag"); got != want {
			t.Errorf("%s: the driver gets %q, want %q", written, got, want)
		}
	}
}
