// Package wear follows what messages leave behind in an instance that they share, such as open files. It says when the
// instance must be replaced, and whether a message that has met a limit is to blame for that.
package wear

import (
	"fmt"

	"github.com/guesthand/guesthand/host/internal/base/holding"
)

// An instance is replaced when a leak leaves less than one part in spare of the room that the instance began with. Messages
// need that part for what they hold only for a moment.
const spare = 8

// Tracker follows the holdings of one instance. The zero value is ready for use.
type Tracker struct{ gauges []gauge }

type gauge struct {
	name    string
	start   uint64 // what a new instance holds
	before  uint64 // what the instance held when the current message began
	highest uint64 // the most that it has held after a message
	rise    uint64 // the latest growth of highest
}

func (t *Tracker) gauge(name string) *gauge {
	for i := range t.gauges {
		if t.gauges[i].name == name {
			return &t.gauges[i]
		}
	}
	t.gauges = append(t.gauges, gauge{name: name})
	return &t.gauges[len(t.gauges)-1]
}

// Start notes what the instance holds after its start.
func (t *Tracker) Start(all []holding.Holding) {
	for _, h := range all {
		*t.gauge(h.Name) = gauge{name: h.Name, start: h.Used, before: h.Used, highest: h.Used}
	}
}

// Before notes what the instance holds before a message. A holding that is missing stays as After has last seen it.
func (t *Tracker) Before(all []holding.Holding) {
	for _, h := range all {
		t.gauge(h.Name).before = h.Used
	}
}

// Verdict is the state of an instance after a message.
type Verdict struct {
	// Worn says why the instance must not serve another message, or is "".
	Worn string
	// Inherited is true if the message has met a limit of which earlier work had used a part.
	Inherited bool
}

// After judges what the instance holds after a message.
func (t *Tracker) After(all []holding.Holding) (v Verdict) {
	for _, h := range all {
		g := t.gauge(h.Name)
		leaks := g.leaks(h)
		switch {
		case v.Inherited:
		case h.Refused && g.before > g.start+slack(h, g.start):
			v = Verdict{fmt.Sprintf("earlier work has left %d of its %d %s in use", g.before, h.Limit, h.Name), true}
		case leaks || (h.Refused && h.Used >= h.Limit && h.Used > g.start):
			v.Worn = fmt.Sprintf("it has %d of %d %s in use", h.Used, h.Limit, h.Name)
		}
		g.before = h.Used
	}
	return v
}

// slack is how much an instance may hold beyond its start, and still count as new. A limit that is above any count of files
// or connections is in bytes, and every instance grows by some of those.
func slack(h holding.Holding, start uint64) uint64 {
	const maxCounted = 1 << 16
	if h.Limit <= maxCounted {
		return 0
	}
	return (h.Limit - min(start, h.Limit)) / 32
}

// leaks reports whether a holding has grown again, and one more such step would come close to its limit. The smaller of the
// last two steps counts, so that a pool or a cache which fills once is not taken for a leak.
func (g *gauge) leaks(h holding.Holding) bool {
	if h.Used <= g.highest || h.Passing {
		return false
	}
	rise := h.Used - g.highest
	step := min(rise, g.rise)
	g.highest = h.Used
	g.rise = rise
	return step > 0 && h.Used+step+(h.Limit-min(g.start, h.Limit))/spare > h.Limit
}
