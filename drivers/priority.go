package drivers

import (
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/abi"
)

// Level is a message's priority as an index. Lower numbers go first.
type Level int

// The levels, and how many there are.
const (
	High Level = iota
	Normal
	Low
	Levels = 3
)

var levelNames = []string{abi.PriorityHigh, abi.PriorityNormal, abi.PriorityLow}

// String returns the level as Guesthand-Priority names it.
func (l Level) String() string { return levelNames[l] }

// CheckPriority returns an error that wraps ErrInvalid unless name is that of a level.
func CheckPriority(name string) error {
	if !slices.Contains(levelNames, name) {
		return fmt.Errorf("priority %s is not known; write high, normal or low: %w", quoted(name), ErrInvalid)
	}
	return nil
}

// Level returns the level in Guesthand-Priority. Any other value is Normal, because producers may use this header for
// values of their own. Brokers read the header too, so it counts only in the spelling that Message.Outgoing gives it.
func (h Header) Level() Level {
	if values := h[abi.HeaderPriority]; len(values) > 0 {
		if i := slices.Index(levelNames, values[0]); i >= 0 {
			return Level(i)
		}
	}
	return Normal
}

// NeedsPriorities reports whether a queue without Caps.Priorities must refuse the message.
func (m Message) NeedsPriorities() bool { return m.Priority != "" && m.Priority != abi.PriorityNormal }

// MaxAhead is how many messages of a level go first before the levels below it get one turn.
const MaxAhead = 9

// Turns decides which levels the next messages come from. Its zero value is ready. Only one goroutine at a time may use it.
type Turns struct {
	ahead [Low]int // messages of each level for which the lower ones have had no turn yet
}

// Take gets up to n messages, and returns how many. from must take up to n messages of one level without waiting, and
// return how many it took.
func (t *Turns) Take(n int, from func(l Level, n int) int) int { return t.take(High, n, from) }

// take gets messages of a level and of the levels below it.
func (t *Turns) take(l Level, n int, from func(Level, int) int) int {
	if n == 0 {
		return 0
	}
	if l == Low {
		return from(l, n)
	}
	owed := min(n, t.ahead[l]/MaxAhead)
	got := t.take(l+1, owed, from)
	t.ahead[l] -= owed * MaxAhead
	emptyBelow := got < owed
	if emptyBelow {
		t.ahead[l] = 0
	}
	if got == n {
		return got
	}
	own := from(l, n-got)
	t.ahead[l] += own
	got += own
	if got < n {
		t.ahead[l] = 0
	}
	if emptyBelow {
		return got
	}
	return got + t.take(l+1, n-got, from)
}
