package declared

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

var notInName = lazy.Regexp(`[^a-z0-9_-]+`)

// maxName is the length of the longest name that a schedule may have.
const maxName = 48

// ScheduleName returns the name of the schedule that takes the place of a periodic job.
func (d Declaration) ScheduleName() string {
	name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(d.Name), "-"), "-_")
	if name == "" {
		return "periodic"
	}
	return strings.TrimLeft(name[max(0, len(name)-maxName):], "-_") // the end tells long names apart
}

// Schedule returns the lines of that schedule's table. A value that the program has not told is left to the operator, in a comment.
func (d Declaration) Schedule() []string {
	lines := []string{d.times(), valueOr("queue", d.Queue), valueOr("job", d.Job)}
	if d.Cron != "" && d.Timezone != "" && d.Timezone != "UTC" {
		lines = append(lines, "timezone = "+Quote(d.Timezone))
	}
	if d.Payload != "" {
		lines = append(lines, "payload = "+Quote(d.Payload))
	}
	if d.Note != "" {
		lines = append(lines, "# "+d.Note)
	}
	return lines
}

// cronFields is the number of fields in a schedule's cron. Some libraries put a field for the second before them.
const cronFields = 5

func (d Declaration) times() string {
	fields := strings.Fields(d.Cron)
	switch {
	case d.Every > 0:
		return "every = " + Quote(time.Duration(d.Every*float64(time.Second)).String())
	case len(fields) == cronFields+1:
		if _, err := strconv.Atoi(fields[0]); err == nil {
			return "cron = " + Quote(strings.Join(fields[1:], " "))
		}
		return `# every = "" # a schedule cannot have the seconds of ` + Quote(d.Cron)
	}
	return valueOr("cron", d.Cron)
}

func valueOr(key, value string) string {
	if value == "" {
		return "# " + key + ` = "" # the program does not tell`
	}
	return key + " = " + Quote(value)
}

// Quote returns a text as a TOML string. Go's own quoting has escapes that TOML lacks.
func Quote(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case strconv.IsPrint(r):
			b.WriteRune(r)
		default:
			fmt.Fprintf(&b, `\U%08X`, r)
		}
	}
	return `"` + b.String() + `"`
}

// QuoteAll returns texts as a TOML array.
func QuoteAll(texts []string) string {
	quoted := make([]string, len(texts))
	for i, text := range texts {
		quoted[i] = Quote(text)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
