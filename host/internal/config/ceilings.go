package config

import (
	"fmt"
	"strconv"
	"strings"
)

// capped returns the sidecar's settings, lowered to the maximums in [limits], and a warning for each value that it
// lowered. It skips the keys in own, because config.toml replaces them.
func (c *Config) capped(s *Sidecar, own Keys) (h Handler, warnings []Issue) {
	// over reports whether the value of a key must be lowered, and adds the warning.
	over := func(above bool, asked, maximum string, key ...string) bool {
		if !above || !s.handler.given[key[0]] || own[key[0]] {
			return false
		}
		w := s.at(key...)
		w.Text = fmt.Sprintf("%s is over this host's maximum, so %s is used; "+
			"raise limits.max_%s in config.toml, or set %s there under [handlers.%s]",
			asked, maximum, strings.TrimPrefix(key[len(key)-1], "max_"), key[0], s.Job)
		warnings = append(warnings, w)
		return true
	}
	h, l := s.handler, c.Limits
	if over(h.Memory > l.Memory, FormatSize(h.Memory), FormatSize(l.Memory), "memory") {
		h.Memory = l.Memory
	}
	if over(h.Timeout > l.Timeout, FormatDuration(h.Timeout), FormatDuration(l.Timeout), "timeout") {
		h.Timeout = l.Timeout
	}
	cpu := FormatDuration(h.CPU)
	if h.CPU == 0 {
		cpu = `"none"`
	}
	if over(l.CPU > 0 && (h.CPU == 0 || h.CPU > l.CPU), cpu, FormatDuration(l.CPU), "cpu") {
		h.CPU = l.CPU
	}
	if over(l.Concurrency > 0 && h.Concurrency > l.Concurrency,
		strconv.Itoa(h.Concurrency), strconv.Itoa(l.Concurrency), "concurrency") {
		h.Concurrency = l.Concurrency
	}
	if h.Retry != nil {
		r := *h.Retry // the sidecar keeps its own, for a configuration with other maximums
		attempts := strconv.Itoa(r.MaxAttempts)
		if r.MaxAttempts == 0 {
			attempts = "0 (no limit)"
		}
		if over(r.MaxAttempts == 0 || r.MaxAttempts > l.Attempts, attempts, strconv.Itoa(l.Attempts), "retry", "max_attempts") {
			r.MaxAttempts = l.Attempts
		}
		if over(r.MaxStalls > l.Stalls, strconv.Itoa(r.MaxStalls), strconv.Itoa(l.Stalls), "retry", "max_stalls") {
			r.MaxStalls = l.Stalls
		}
		h.Retry = &r
	}
	sortIssues(warnings)
	return h, warnings
}
