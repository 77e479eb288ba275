package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
)

// expression is a parsed cron expression. It knows dates and the clock's face, and nothing of time zones.
type expression struct {
	minutes, hours, days, months, weekdays values
	// warnings say where the expression probably means something else than its author thinks.
	warnings []string
}

// values are what a field allows.
type values struct {
	set uint64 // a bit for each value
	any bool   // the field is *
	// In the day of the month, bit N of counted is L-N. In the day of the week, bit 7*N+DAY is DAY#N, and bit DAY is DAYL.
	counted uint64
}

func has(set uint64, n int) bool { return set&(1<<n) != 0 }

// field describes one of the five fields.
type field struct {
	name             string
	minimum, maximum int
	names            []string // of the values from minimum on
	unit, cycle      string   // such as minutes and hour
}

var (
	minuteField = field{name: "minute", maximum: 59, unit: "minutes", cycle: "hour"}
	hourField   = field{name: "hour", maximum: 23, unit: "hours", cycle: "day"}
	dayField    = field{name: "day of the month", minimum: 1, maximum: 31, unit: "days", cycle: "month"}
	monthField  = field{name: "month", minimum: 1, maximum: 12, unit: "months", cycle: "year",
		names: strings.Fields("january february march april may june july august september october november december")}
	weekdayField = field{name: "day of the week", maximum: 6, unit: "days", cycle: "week",
		names: strings.Fields("sunday monday tuesday wednesday thursday friday saturday")}
)

func (f *field) size() int { return f.maximum - f.minimum + 1 }

var shorthands = map[string]string{
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
	"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}

func parseExpression(spec string) (*expression, error) {
	spec = strings.ToLower(strings.TrimSpace(spec))
	texts := strings.Fields(cmp.Or(shorthands[spec], spec))
	switch {
	case len(texts) == 1 && texts[0][0] == '@':
		return nil, errors.New("the names are @hourly, @daily, @weekly, @monthly and @yearly")
	case len(texts) == 6 || len(texts) == 7:
		return nil, fmt.Errorf("it has %d fields, and there is none for seconds, years or a command", len(texts))
	case len(texts) != 5:
		return nil, fmt.Errorf("it has %d of 5 fields", len(texts))
	}
	e := &expression{}
	into := []*values{&e.minutes, &e.hours, &e.days, &e.months, &e.weekdays}
	for i, f := range []*field{&minuteField, &hourField, &dayField, &monthField, &weekdayField} {
		if strings.Trim(texts[i], ",") == "" {
			return nil, fmt.Errorf("%s: the list is empty", f.name)
		}
		for item := range strings.FieldsFuncSeq(texts[i], func(r rune) bool { return r == ',' }) {
			if err := e.add(into[i], f, item); err != nil {
				return nil, fmt.Errorf("%s: %w", f.name, err)
			}
		}
	}
	e.checkFields(texts)
	return e, nil
}

// add reads one item of a field's list.
func (e *expression) add(v *values, f *field, item string) error {
	if bit, ok, err := f.counted(item); ok {
		v.counted |= 1 << bit
		return err
	}
	span, stepText, stepped := strings.Cut(item, "/")
	step := 1
	if stepped {
		var err error
		if step, err = strconv.Atoi(stepText); err != nil || step < 1 {
			return fmt.Errorf("the step of %q is not a number from 1 on", item)
		}
	}
	first, last, err := f.span(span, stepped)
	if err != nil {
		return err
	}
	for n := first; n <= last; n += min(step, 64) {
		v.set |= 1 << (f.minimum + (n-f.minimum)%f.size())
	}
	v.any = v.any || step == 1 && isStar(span)
	e.checkStep(f, item, last-first, step)
	return nil
}

func isStar(span string) bool {
	from, _, _ := strings.Cut(span, "-")
	return from == "*" || from == "?"
}

// span reads *, N or N-M. If a range goes round the end, like FRI-MON, last is above the field's highest value.
func (f *field) span(text string, stepped bool) (first, last int, err error) {
	if isStar(text) {
		return f.minimum, f.maximum, nil
	}
	from, to, isRange := strings.Cut(text, "-")
	if first, err = f.value(from); err != nil {
		return 0, 0, err
	}
	switch {
	case isRange:
		if last, err = f.value(to); last < first {
			last += f.size()
		}
		return first, last, err
	case stepped:
		return first % (f.maximum + 1), f.maximum, nil // Sunday may be 7
	}
	return first, first, nil
}

// value reads a number, or at least three letters of a name.
func (f *field) value(text string) (int, error) {
	if i := slices.IndexFunc(f.names, func(name string) bool { return strings.HasPrefix(name, text) }); i >= 0 && len(text) >= 3 {
		return f.minimum + i, nil
	}
	maximum, names := f.maximum, ""
	if f == &weekdayField {
		maximum = 7 // Sunday again
	}
	if n, err := strconv.Atoi(text); err == nil && n >= f.minimum && n <= maximum {
		return n, nil
	}
	if f.names != nil {
		names = ", or a name such as " + strings.ToUpper(f.names[1][:3])
	}
	return 0, fmt.Errorf("%q is not a number from %d to %d%s", text, f.minimum, maximum, names)
}

// counted reads L, L-N, DAYL and DAY#N, and returns the bit for values.counted. ok is false for other items.
func (f *field) counted(item string) (bit int, ok bool, err error) {
	day, nth, numbered := strings.Cut(item, "#")
	switch {
	case f == &dayField && strings.HasSuffix(item, "w"):
		return 0, true, errors.New("the nearest workday, W, is not supported")
	case f == &dayField && item == "l":
		return 0, true, nil
	case f == &dayField && strings.HasPrefix(item, "l-"):
		bit, err = (&field{maximum: 30}).value(item[2:])
		return bit, true, err
	case f != &weekdayField:
	case item == "l":
		return 0, true, errors.New("write a day before L, such as FRIL for the last Friday of the month")
	case strings.HasSuffix(item, "l"):
		bit, err = f.value(item[:len(item)-1])
		return bit % 7, true, err
	case numbered:
		weekday, err := f.value(day)
		n, nthErr := (&field{minimum: 1, maximum: 5}).value(nth)
		return 7*n + weekday%7, true, cmp.Or(err, nthErr)
	}
	return 0, false, nil
}

// horizon is how many years next looks ahead.
const horizon = 5

// next returns the first matching time after wall, or the zero time. Both are a clock's face, written as UTC.
func (e *expression) next(wall time.Time) time.Time {
	from := wall.Truncate(time.Minute).Add(time.Minute)
	hour, minute, _ := from.Clock()
	for date := from.Truncate(day); date.Year() <= wall.Year()+horizon; date, hour, minute = date.Add(day), 0, 0 {
		if !e.onDay(date) {
			continue
		}
		for ; hour < 24; hour, minute = hour+1, 0 {
			if later := e.minutes.set >> minute; later != 0 && has(e.hours.set, hour) {
				return date.Add(time.Duration(60*hour+minute+bits.TrailingZeros64(later)) * time.Minute)
			}
		}
	}
	return time.Time{}
}

func (e *expression) everyHour() bool { return e.hours.set == 1<<24-1 }

// onDay reports whether a date matches. If neither day field is *, one of them is enough.
func (e *expression) onDay(t time.Time) bool {
	if !has(e.months.set, int(t.Month())) {
		return false
	}
	day, weekday := t.Day(), int(t.Weekday())
	left := time.Date(t.Year(), t.Month()+1, 0, 0, 0, 0, 0, time.UTC).Day() - day
	inMonth := has(e.days.set, day) || has(e.days.counted, left)
	inWeek := has(e.weekdays.set, weekday) || has(e.weekdays.counted, (day+6)/7*7+weekday) ||
		left < 7 && has(e.weekdays.counted, weekday)
	if e.days.any || e.weekdays.any {
		return inMonth && inWeek
	}
	return inMonth || inWeek
}
