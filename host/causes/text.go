package causes

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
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
	budget = regexp.MustCompile(`^(max (?:attempts|delays) \(\d+\) exhausted(?: after failure \d+)?: |` +
		`max age \([^)]*\) exceeded at age \S+: |a wait of .* retention \([^)]*\): )?` +
		`(?:(?:retry|retry-after|permanent|reject): )?`)
	// detail is quoted text, a word with a digit or an @, or a very long word.
	detail = regexp.MustCompile(`"[^"]*"|` + "`[^`]*`" + `|“[^”]*”|«[^»]*»|\B'[^']*'\B|` +
		`[\pL\pN_.@+%~-]*[\pN@][\pL\pN_.@+%~-]*|[\pL_.-]{40,}`)
	// details are several gaps in a row, such as a list of ids.
	details = regexp.MustCompile(gap + `(?:[\s,;:/]+` + gap + `)+`)
	// beforeStatus is the end of a text after which a number is an HTTP status.
	beforeStatus = regexp.MustCompile(`(?i)(?:^|http|http/[\d.]+|status|code|error|said|answered|returned|responded|with|` +
		`got|received|response)[ :=]*$`)
)

// First returns the first line of a reason with its cause first: what the host says about the attempts comes last.
func First(reason string) string {
	first, _, more := strings.Cut(strings.TrimSpace(reason), "\n")
	spent := budget.FindStringSubmatch(first)[1]
	cause := drivers.Abridge(first[len(spent):], maxLine)
	if more {
		cause += " ..."
	}
	if spent == "" {
		return cause
	}
	return cause + "; " + strings.TrimSuffix(spent, ": ")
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

func short(text string) string {
	if utf8.RuneCountInString(text) <= maxText {
		return text
	}
	return string([]rune(text)[:maxText-1]) + gap
}
