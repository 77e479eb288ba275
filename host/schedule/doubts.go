package schedule

import (
	"fmt"
	"math/bits"
	"strings"
)

// Doubts returns a sentence for each part of a cron expression that is valid, but probably not what its author meant.
// Each continues a sentence that begins with the expression, and says how to write it.
func (t Times) Doubts() []string {
	if t.cron == nil {
		return nil
	}
	return t.cron.doubts
}

func (e *expression) doubt(format string, args ...any) {
	e.doubts = append(e.doubts, fmt.Sprintf(format, args...))
}

// doubtStep notes a step that is not the interval that it looks like. width is the last value of its range less the
// first. A range that is written out shows that the author knows where the count begins again.
func (e *expression) doubtStep(f *field, item string, width, step int) {
	ranged := strings.Contains(item, "-")
	even := f != &dayField && f.size()%step == 0
	if step == 1 || !ranged && even || ranged && step <= width {
		return
	}
	remedy := "list the " + f.unit
	if f != &monthField {
		remedy = fmt.Sprintf(`write every = "%d%c"`, step, f.unit[0])
	}
	if step > width {
		e.doubt("does not come every %d %s: %s is only the first value of its range, once in each %s; %s",
			step, f.unit, item, f.cycle, remedy)
		return
	}
	e.doubt("does not always come after %d %s: %s begins again in each %s; %s, or write %d-%d/%[1]d if that is meant",
		step, f.unit, item, f.cycle, remedy, f.most-width, f.most)
}

// doubtFields notes fields that surprise together.
func (e *expression) doubtFields(texts []string) {
	if !e.days.any && !e.weekdays.any {
		e.doubt("comes on each day that matches either the day of the month or the day of the week, not only on days that " +
			"match both; write * in one of them: MON#1 is the first Monday of a month, and FRIL its last Friday")
	}
	// No two hours in a row: so it is not a period such as 9-17.
	if hours := e.hours.set; texts[0] == "*" && hours&(hours<<1) == 0 {
		e.doubt("comes 60 times in each of its hours; write 0 as the minute for once, or 0-59 if that is meant")
	}
	if first := bits.TrailingZeros64(e.days.set); first > 28 && e.days.counted == 0 && e.months.any && e.weekdays.any {
		e.doubt("does not come in months with fewer than %d days; write L for the last day of each month, "+
			"or 1-12 as the month if that is meant", first)
	}
}
