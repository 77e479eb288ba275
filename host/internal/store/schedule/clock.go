package schedule

import (
	"sync"
	"time"
	_ "time/tzdata" // which older hosts use on a machine without data
)

// Hosts can have different data of the time zones, as during an update. Then the same time of a schedule comes earlier on one host than
// on another. So the state says what the clock of the last sender has shown. Older hosts neither write nor read that, but their data are
// known: they are those of package time.

// Clock is how far a host has taken a zone to be ahead of UTC at one of its times.
type Clock struct {
	At     time.Time `json:"at"`
	Zone   string    `json:"zone"`
	Offset int       `json:"offset"` // in seconds
	// Later is by how many seconds the same time comes later on an older host.
	Later int `json:"later,omitempty"`
}

// clockAt returns nil for times that do not depend on such data.
func (t Times) clockAt(due time.Time) *Clock {
	if t.zone == nil || t.zone.String() == "UTC" {
		return nil
	}
	c := &Clock{At: due.UTC(), Zone: t.zone.String(), Offset: int(offset(due.In(t.zone)).Seconds())}
	c.Later = int(t.onOlderHost().behind(c).Seconds())
	return c
}

var olderZones sync.Map // of *time.Location, by their names

func (t Times) onOlderHost() Times {
	if zone, ok := olderZones.Load(t.zone.String()); ok {
		t.zone = zone.(*time.Location)
	} else if zone, err := time.LoadLocation(t.zone.String()); err == nil { // otherwise such a host refuses the schedule
		olderZones.Store(t.zone.String(), zone)
		t.zone = zone
	}
	return t
}

// behind returns how much later the time of another host's clock comes by t's data, or 0 if it does not come later.
func (t Times) behind(other *Clock) time.Duration {
	d := time.Duration(other.Offset)*time.Second - offset(other.At.In(t.zone))
	if e := t.cron; e.everyHour() && e.days.any && e.weekdays.any && e.months.any { // such times follow the real time
		if d %= time.Hour; t.has(other.At) {
			return 0
		}
	}
	return max(0, d)
}

func (t Times) has(moment time.Time) bool { return t.Next(moment.Add(-time.Nanosecond)).Equal(moment) }

// DoneUntil returns the last moment whose time is done, by this host's data.
func (t Times) DoneUntil(s State) time.Time {
	other := s.Clock
	if other == nil && t.zone != nil && !s.Sent.IsZero() && !t.has(s.Sent) {
		other = t.onOlderHost().clockAt(s.Sent)
	}
	if other == nil || t.zone == nil || other.Zone != t.zone.String() {
		return s.Last
	}
	done := other.At
	if done.After(s.Last) { // that host has only claimed the time, and has probably sent the one before
		done = s.Last
	}
	if done = done.Add(t.behind(other)); done.After(s.Last) {
		return done
	}
	return s.Last
}

// ToStored returns a state in which an older host finds that its own, later version of the last time is done. FromStored undoes that.
func (s State) ToStored() State {
	if c := s.Clock; c != nil && s.Last.Equal(c.At) {
		s.Last = s.Last.Add(time.Duration(c.Later) * time.Second)
	}
	return s
}

// FromStored is the reverse of ToStored.
func (s State) FromStored() State {
	if c := s.Clock; c != nil && s.Last.Equal(c.At.Add(time.Duration(c.Later)*time.Second)) {
		s.Last = c.At
	}
	return s
}
