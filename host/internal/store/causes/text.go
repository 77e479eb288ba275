package causes

import (
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// gap stands for a part of a text that differs from message to message.
const gap = "…"

const (
	maxText = 200     // characters of a cause's text
	maxLine = 4 << 10 // bytes of a reason that are compared
)

var (
	// budget is what the host puts before the error of the last run. Without it, a failure has the same text as the
	// dead letter that it leads to.
	budget = lazy.Regexp(`^(max (?:attempts|delays) \(\d+\) exhausted(?: after failure \d+)?: |` +
		`max age \([^)]*\) exceeded at age \S+: |a wait of .* retention \([^)]*\): )?` +
		`(?:(?:retry|retry-after|permanent|reject): )?`)
	// detail is quoted text, a word with a digit or an @, or a very long word.
	detail = lazy.Regexp(`"[^"]*"|` + "`[^`]*`" + `|“[^”]*”|«[^»]*»|\B'[^']*'\B|` +
		`[\pL\pN_.@+%~-]*[\pN@][\pL\pN_.@+%~-]*|[\pL_.-]{40,}`)
	// timeoutPlace is the place after the text of a timeout. It depends on the moment, so the cause leaves it out.
	timeoutPlace = lazy.Regexp(`((?:deadline|processor time) of \S+ exceeded(?: \(cpu\))?) at .*? \([^()]*:\d+\)`)
	// details are several gaps in a row, such as a list of ids.
	details = lazy.Regexp(gap + `(?:[\s,;:/]+` + gap + `)+`)
	// beforeStatus is the end of a text after which a number is an HTTP status.
	beforeStatus = lazy.Regexp(`(?i)(?:^|http|http/[\d.]+|status|code|error|said|answered|returned|responded|with|` +
		`got|received|response)[ :=]*$`)
)

// First returns a reason in one line, with its cause first: what the host says about the attempts comes last.
func First(reason string) string {
	reason = strings.TrimSpace(reason)
	prefix := budget.FindStringSubmatch(reason)
	spent := prefix[1]
	cause := drivers.Abridge(reason[len(spent):], maxLine)
	if summary := Summary(reason); summary != "" {
		cause = prefix[0][len(spent):] + summary
	}
	if spent == "" {
		return cause
	}
	return cause + "; " + strings.TrimSuffix(spent, ": ")
}

// Summary returns one line for an error of several lines or a validator's report: its first statements with their fields, and
// the place in the code. For other errors it returns "".
func Summary(reason string) string {
	if !isReport(reason) {
		return ""
	}
	return reportOf(reason).summary()
}

// reading is what a reason says about its cause.
type reading struct {
	line     string // the reason in one line
	common   string // what that line has in common with other failures of the cause
	identity string // common before it was shortened
}

func read(reason string) reading {
	if !isReport(reason) {
		first := line(reason)
		text := common(first)
		return reading{first, text, text}
	}
	r := reportOf(reason)
	pattern := r.pattern()
	place := common(r.place) // a deploy may shift the line
	return reading{r.summary(), withPlace(pattern, place), pattern + place}
}

// line returns the first line of a reason, without what the host says about the message's attempts.
func line(reason string) string {
	first, _, _ := strings.Cut(strings.TrimSpace(reason), "\n")
	if len(first) > maxLine {
		first = strings.ToValidUTF8(first[:maxLine], "")
	}
	return strings.TrimSpace(first[len(budget.FindString(first)):])
}

// common returns what a line has in common with other failures of the same cause. HTTP statuses stay, because 404 and
// 503 are different causes.
func common(line string) string {
	line = timeoutPlace.ReplaceAllString(line, "$1")
	var b strings.Builder
	last := 0
	for _, at := range detail.FindAllStringIndex(line, -1) {
		if isStatus(line[:at[0]], line[at[0]:at[1]], line[at[1]:]) {
			continue
		}
		b.WriteString(line[last:at[0]])
		b.WriteString(gap)
		last = at[1]
	}
	b.WriteString(line[last:])
	return short(details.ReplaceAllLiteralString(b.String(), gap))
}

func isStatus(before, word, after string) bool {
	n, err := strconv.Atoi(word)
	if err != nil || n < 400 || http.StatusText(n) == "" {
		return false
	}
	return beforeStatus.MatchString(before) ||
		strings.HasPrefix(strings.ToLower(after), " "+strings.ToLower(http.StatusText(n)))
}

func short(text string) string { return shortTo(text, maxText) }

func shortTo(text string, characters int) string {
	if utf8.RuneCountInString(text) <= characters {
		return text
	}
	return string([]rune(text)[:characters-1]) + gap
}
