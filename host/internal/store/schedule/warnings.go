package schedule

import (
	"fmt"
	"math/bits"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// Doubts returns a sentence for each part of a cron expression that is valid, but probably not what its author meant.
// Each continues a sentence that begins with the expression, and says how to write it.
func (t Times) Doubts() []string {
	if t.cron == nil {
		return nil
	}
	return t.cron.warnings
}

func (e *expression) warn(format string, args ...any) {
	e.warnings = append(e.warnings, fmt.Sprintf(format, args...))
}

// checkStep notes a step that is not the interval that it looks like. width is the last value of its range less the
// first. A range that is written out shows that the author knows where the count begins again.
func (e *expression) checkStep(f *field, item string, width, step int) {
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
		e.warn("does not come every %d %s: %s is only the first value of its range, once in each %s; %s",
			step, f.unit, item, f.cycle, remedy)
		return
	}
	e.warn("does not always come after %d %s: %s begins again in each %s; %s, or write %d-%d/%[1]d if that is meant",
		step, f.unit, item, f.cycle, remedy, f.maximum-width, f.maximum)
}

// checkFields notes fields that surprise together.
func (e *expression) checkFields(texts []string) {
	if !e.days.any && !e.weekdays.any {
		e.warn("comes on each day that matches either the day of the month or the day of the week, not only on days that " +
			"match both; write * in one of them: MON#1 is the first Monday of a month, and FRIL its last Friday")
	}
	if texts[2] == "?" {
		e.checkWeekdays(texts[4])
	}
	// No two hours in a row: so it is not a period such as 9-17.
	if hours := e.hours.set; texts[0] == "*" && hours&(hours<<1) == 0 {
		e.warn("comes 60 times in each of its hours; write 0 as the minute for once, or 0-59 if that is meant")
	}
	if first := bits.TrailingZeros64(e.days.set); first > 28 && e.days.counted == 0 && e.months.any && e.weekdays.any {
		e.warn("does not come in months with fewer than %d days; write L for the last day of each month, "+
			"or 1-12 as the month if that is meant", first)
	}
}

// dayNumber matches the number of a day in the field of the weekdays, with what stands before it.
var dayNumber = lazy.Regexp(`(^|[,-])\d+`)

// checkWeekdays notes numbers of days in an expression that probably comes from EventBridge or Quartz. Those have no day 0.
func (e *expression) checkWeekdays(text string) {
	hasZero := false
	named := func(sunday int) string {
		return strings.ToUpper(dayNumber.ReplaceAllStringFunc(text, func(found string) string {
			digits := strings.TrimLeft(found, ",-")
			n, _ := strconv.Atoi(digits) // the field is valid, but anything may follow "*-"
			hasZero = hasZero || n == 0
			return strings.TrimSuffix(found, digits) + weekdayField.names[(n%7+7-sunday)%7][:3]
		}))
	}
	if here, there := named(0), named(1); here != there && !hasZero && e.weekdays.set != 1<<7-1 {
		e.warn("comes on %s, because 1 is Monday as in crontab; at EventBridge and in Quartz, which have the ?, 1 is Sunday; "+
			"write %s for their days, or %[1]s if that is meant", here, there)
	}
}
