package config_test

import (
	"strings"
	"testing"
)

// Lines that are valid, but mean something else than they seem to.
func TestDoubts(t *testing.T) {
	const schedule = "[schedules.s]\nqueue = 'q'\njob = 'a'\n"
	for text, want := range map[string]string{
		"[handlers.a]\ntimeout = 30000":                                   `30000 means seconds, which is 8h20m0s; write that, or "30000ms"`,
		"[handlers.a]\ntimeout = 3600":                                    "",
		"[ledger]\nkeep = 2592000":                                        "",
		"[handlers.a]\nlimits = [{ rate = '3/s' }, { rate = '300/h' }]":   "3/s has no effect, because 300/h spreads its starts evenly, one every 12s",
		"[handlers.a]\nlimits = [{ rate = '3/s' }, { running = 2 }]":      "",
		schedule + "cron = '*/90 * * * *'":                                `schedules.s.cron: "*/90 * * * *" does not come every 90 minutes`,
		schedule + "cron = '0 9 L * *'\ntimezone = 'europe/paris'":        "",
		schedule + "every = '1m'\nskip_for = '1h'":                        "has no effect without overlap",
		schedule + "every = '1m'\noverlap = 'skip'\nmissed = 'all'":       "contradicts",
		schedule + "every = '1 min'\noverlap = 'skip'\nskip_for = 'none'": "",
	} {
		if _, said := loadFiles(t, "config.toml", quiet+text); !strings.Contains(said, want) || want == "" && said != "" {
			t.Errorf("%s: got %q, want %q", text, said, want)
		}
	}
}

func TestZoneInAnyCase(t *testing.T) {
	for _, zone := range []string{"UTC", "Europe/Paris", "America/Port_of_Spain", "America/Argentina/Buenos_Aires", "US/Eastern", "Etc/GMT+1"} {
		for _, written := range []string{strings.ToLower(zone), strings.ToUpper(zone)} {
			c, said := loadFiles(t, "config.toml", quiet+"[schedules.s]\nqueue = 'q'\njob = 'a'\ncron = '@daily'\ntimezone = '"+written+"'")
			if c == nil || !strings.EqualFold(c.Schedules["s"].Times.String(), "@daily "+zone) {
				t.Errorf("%s: %s", written, said)
			}
		}
	}
}
