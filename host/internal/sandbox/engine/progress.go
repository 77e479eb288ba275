package engine

import (
	"strconv"

	"github.com/guesthand/guesthand/abi"
)

// maxProgressText is how much of a report's text is kept, in bytes.
const maxProgressText = 256

// Progress is how far a run says that it is. It is only for display: it is not recorded, and not stored anywhere.
type Progress struct {
	Fraction *float64 `json:"fraction"` // from 0 to 1; nil if the run does not know
	Text     string   `json:"text"`
}

// Progress returns the run's latest report, or nil. Any goroutine may call it. Do not change the result.
func (c *Call) Progress() *Progress { return c.reported.Load() }

// reportProgress handles "run_progress", and returns the result of call_start. A report of background work is ignored.
func reportProgress(c *Call, fraction, text []byte) int32 {
	c.run.watchdog.charge(len(fraction) + maxProgressText)
	p := &Progress{Text: c.run.m.publishable(text, maxProgressText)}
	if len(fraction) > 0 {
		const longest = 32
		f, err := strconv.ParseFloat(string(fraction[:min(len(fraction), longest)]), 64)
		inRange := f >= 0 && f <= 1
		if err != nil || !inRange || len(fraction) > longest {
			c.run.refusals.explain(malformed, "the target of run_progress is a number from 0 to 1, or empty")
			return abi.ErrMalformed
		}
		p.Fraction = &f
	}
	author := c.run.refusals.takeAuthor()
	if message := c.run.scope.message(); message != nil && !author.background {
		message.reported.Store(p)
	}
	return noticeID
}
