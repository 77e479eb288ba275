// Package firstuse describes work that a process would do once, but that a fresh instance repeats for each message: late imports,
// and whatever is built on demand. The engine finds that work, and the commands and the page show it.
package firstuse

import (
	"fmt"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hint"
)

// First use is worth the author's attention from this time and this share of a run on.
const (
	Noticeable = 3 * time.Millisecond
	minPercent = 25
)

// Finding is the field first_use of the API, and of the commands with --json.
type Finding struct {
	Percent int     `json:"percent"` // of a run's processor time
	CPU     float64 `json:"cpu_ms"`
	Cause   string  `json:"cause"` // of the largest part, such as "importing stripe._customer"
	Place   string  `json:"place"` // the author's line that leads there, such as "job.py:5"; "" if it is not known
	Remedy  string  `json:"remedy"`
}

// Site is where first use happens.
type Site struct {
	Cause, Place string
	IsImport     bool
}

// Judge returns the finding for a run of which spent was first use, or nil if that is little. warmFile names the module for the
// command that makes a warm image. It is "" if the module cannot get one.
func Judge(spent, run time.Duration, largest Site, warmFile string) *Finding {
	if spent < Noticeable || 100*spent < minPercent*run {
		return nil
	}
	remedy := "Do that at the top level"
	if largest.IsImport {
		remedy = "Import it at the top level"
	}
	if warmFile != "" {
		remedy += ", or make a warm image: " + hint.Command("guesthand test", warmFile).String() + " --warm"
	}
	return &Finding{Percent: int(100 * spent / max(run, spent)), CPU: float64(spent.Microseconds()) / 1000,
		Cause: largest.Cause, Place: largest.Place, Remedy: remedy}
}

func (f *Finding) String() string {
	where := f.Cause
	if f.Place != "" {
		where += " at " + f.Place
	}
	return fmt.Sprintf("%d %% of each run (%.0f ms) is first use, above all %s. %s", f.Percent, f.CPU, where, f.Remedy)
}
