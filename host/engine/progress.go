package engine

import (
	"strconv"

	"github.com/guesthand/guesthand/abi"
)

// maxProgressText is how much of a report's text is kept, in bytes.
const maxProgressText = 256

// Progress is how far a run says that it is. It is only for display, so no tape, transaction or broker has it.
type Progress struct {
	Fraction *float64 `json:"fraction"` // from 0 to 1; nil if the run does not know
	Text     string   `json:"text"`
}

// Progress returns the run's latest report, or nil. Any goroutine may call it. Do not change the result.
func (c *Call) Progress() *Progress { return c.reported.Load() }

// takeProgress returns the result of call_start for "run_progress".
func (c *Call) takeProgress(fraction, text []byte) int32 {
	c.charge(len(fraction) + maxProgressText)
	p := &Progress{Text: c.shown(text, maxProgressText)}
	if len(fraction) > 0 {
		const longest = 32
		f, err := strconv.ParseFloat(string(fraction[:min(len(fraction), longest)]), 64)
		if inRange := f >= 0 && f <= 1; err != nil || !inRange || len(fraction) > longest {
			c.run.refusal = refusal{"malformed", "the target of run_progress is a number from 0 to 1, or empty"}
			return abi.ErrMalformed
		}
		p.Fraction = &f
	}
	if w := c.run.worker; w == nil {
		c.reported.Store(p)
	} else if !c.takeAuthor().aside && w.message != nil {
		w.message.reported.Store(p)
	}
	return noticeID
}
