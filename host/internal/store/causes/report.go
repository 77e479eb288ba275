package causes

import (
	"html"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// The first line of a longer error often says little, as in "ZodError: [". This file reads such an error as a report: its
// first statements, and the place in the handler's code. Stacks and dumps of data are left out, because they differ
// between messages with the same cause.

const (
	// maxStatements is how many different statements of a report count, including its heading.
	maxStatements = 4
	// maxRead bounds the work for a report that repeats itself.
	maxRead = 200
	// maxPlace is the length of the longest place, in bytes.
	maxPlace = 120
)

var (
	colour = lazy.Regexp(`\x1b\[[\d;]*m`)
	// placeAtEnd is what the host and the SDKs add to an error: " at total (main.go:47)".
	placeAtEnd = lazy.Regexp(`\S( at (?:\S+ \([^\s()]+:\d+\)|[^\s():]+\.(?:[cm]?[jt]sx?|py|go|rs)(?::\d+)+))$`)
	// noise is a part of a stack, a link to a manual, or a database's copy of the statement and its values.
	noise = lazy.Regexp(`^(?:[ \t]+at .*|[ \t]*File ".*(?:\n    .*)*|Traceback \(.*|goroutine \d+(?s:.*)|` +
		`[ \t]*For further information.*|\(Background on.*|(?:params|DETAIL|HINT|CONTEXT|LINE \d+):.*|\[(?:SQL|parameters): (?s:.*))`)
	pageStart = lazy.Regexp(`(?i)<(?:!doctype html|html|head|body)\b`)
	pageTitle = lazy.Regexp(`(?i)<(?:title|h1|pre)\b[^>]*>\s*([^<\s][^<]*)`)
	// fieldAlone is a line that only names a field. The indented line below it has the rule.
	fieldAlone = lazy.Regexp(`^[\pL\pN_$][\pL\pN_$.\[\]-]*(?: -> \S+)*$`)
	// beforeDump is a line of Python's jsonschema, with the schema or the data that is indented below it.
	beforeDump = lazy.Regexp(`^((?:Failed validating '|On instance).*:)(?:\n    .*)+\n?`)
	// fieldAndTag is a line of Go's package validator.
	fieldAndTag = lazy.Regexp(`^(.*)Key: '([^']*)' Error:Field validation for '[^']*' failed on the '([^']*)' tag$`)
	// oneLineReport matches the reports of validators that name their fields in quotes, and fit on one line.
	oneLineReport = lazy.Regexp(`ValidationError: (?:\{'|\['|"[^" ]+" )|Error:Field validation for '|\[\{"instancePath":`)
)

// report is what an error of several lines says.
type report struct {
	statements []statement
	more       bool   // the error has further statements
	place      string // with " at " before it, or ""
	read       int    // statements so far, including repeated ones
}

// statement is a line of a report, or an entry in its list of errors.
type statement struct {
	field, text string
	pattern     string // what the statement has in common with others of the same cause
}

// isReport reports whether a reason needs more than its first line, or more than the words outside of its quotes.
func isReport(reason string) bool {
	if strings.Contains(strings.TrimSpace(reason), "\n") {
		return true
	}
	mayMatch := strings.Contains(reason, "alidation") || strings.Contains(reason, "instancePath") // spares most reasons the search
	return mayMatch && oneLineReport.MatchString(reason)
}

// reportOf reads a reason, without what the host says about the message's attempts.
func reportOf(reason string) *report {
	r := &report{place: placeOf(reason)}
	text, abridged := beforeCut(reason)
	if !abridged {
		text = strings.TrimSuffix(strings.TrimSpace(text), r.place)
	}
	text = strings.TrimSpace(text)
	text = text[len(budget.FindString(text)):]
	text = withoutPage(colour.ReplaceAllLiteralString(text, ""))
	for ; text != "" && !r.more && r.read < maxRead; r.read++ {
		if skipped := noise.FindString(text); skipped != "" && (r.read > 0 || strings.HasPrefix(text, "Traceback")) {
			text = strings.TrimPrefix(text[len(skipped):], "\n")
		} else {
			text = r.readLine(text)
		}
	}
	r.more = r.more || abridged
	if len(r.statements) == 0 {
		first := line(reason)
		r.statements = []statement{{text: first, pattern: common(first)}}
	}
	return r
}

func placeOf(reason string) string {
	reason = strings.TrimSpace(reason)
	if match := placeAtEnd.FindStringSubmatch(reason[max(0, len(reason)-maxPlace):]); match != nil {
		return match[1]
	}
	return ""
}

// beforeCut returns the whole lines before the part that drivers.Abridge has taken out of a text. The lines after that part
// begin anywhere, so they could give one field the rule of another.
func beforeCut(text string) (head string, abridged bool) {
	const (
		mark     = " ... "
		shortest = 250 // texts are not abridged to fewer bytes
		slack    = 4   // a cut character is dropped
	)
	if len(text) < shortest {
		return text, false
	}
	from := (len(text)-len(mark))/3 - slack
	at := strings.Index(text[from:from+2*slack+len(mark)], mark)
	if at < 0 {
		return text, false
	}
	head = text[:from+at]
	if end := strings.LastIndexByte(head, '\n'); end > 0 {
		head = head[:end]
	}
	return head, true
}

// withoutPage replaces an HTML page at the end of a text with its title.
func withoutPage(text string) string {
	if !strings.Contains(text, "<") {
		return text
	}
	start := pageStart.FindStringIndex(text)
	if start == nil {
		return text
	}
	title := "an HTML page"
	if match := pageTitle.FindStringSubmatch(text[start[0]:]); match != nil {
		title = oneLine(html.UnescapeString(match[1]))
	}
	return text[:start[0]] + title
}

// readLine adds the statements of the text's first line, and returns the rest. Brackets can continue the line on later ones.
func (r *report) readLine(text string) (rest string) {
	if match := beforeDump.FindStringSubmatch(text); match != nil {
		r.add("", match[1])
		return text[len(match[0]):]
	}
	first, rest, _ := strings.Cut(text, "\n")
	if match := fieldAndTag.FindStringSubmatch(first); match != nil {
		r.add("", match[1])
		r.add(match[2], "failed on "+match[3])
		return rest
	}
	field := ""
	if fieldAlone.MatchString(first) && strings.HasPrefix(rest, " ") && !noise.MatchString(rest) {
		field = first
		text = rest
		first, rest, _ = strings.Cut(text, "\n")
	}
	if rule, _, found := strings.Cut(first, " [type="); found { // pydantic adds the input, and cuts it at any place
		r.add(field, rule)
		return rest
	}
	var words strings.Builder
	for {
		at := strings.IndexAny(text, "\n[{")
		if at < 0 || text[at] == '\n' {
			last, rest, _ := strings.Cut(text, "\n")
			r.add(field, words.String()+last)
			return rest
		}
		words.WriteString(text[:at])
		text = text[at:]
		ofPythonValidator := strings.HasSuffix(words.String(), "ValidationError: ") && strings.HasPrefix(text[1:], "'")
		b := readBlock(text, ofPythonValidator)
		text = text[len(b.text):]
		if len(b.entries) == 0 {
			words.WriteString(b.brief(len(r.statements) == 0))
			continue
		}
		r.add(field, words.String())
		words.Reset()
		for _, e := range b.entries {
			r.add(e.field, e.text)
		}
	}
}

// add adds a statement, unless it has only values, or repeats an earlier one with other values.
func (r *report) add(field, text string) {
	r.read++
	if r.more || r.read > maxRead {
		return
	}
	s := statement{field: field, text: short(oneLine(text))}
	s.pattern = patternOf(s.text, len(r.statements) == 0)
	if field != "" {
		s.pattern = fieldPattern(field) + ": " + s.pattern
	}
	repeats := slices.ContainsFunc(r.statements, func(earlier statement) bool { return earlier.pattern == s.pattern })
	onlyValues := !strings.ContainsFunc(s.pattern, unicode.IsLetter) && !strings.ContainsFunc(s.pattern, unicode.IsDigit)
	switch {
	case repeats || onlyValues:
	case len(r.statements) == maxStatements:
		r.more = true
	default:
		r.statements = append(r.statements, s)
	}
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// summary returns the report in one line.
func (r *report) summary() string {
	text := r.join(func(s statement) string {
		if s.field == "" {
			return s.text
		}
		return s.field + ": " + s.text
	})
	if r.more {
		text += " ..."
	}
	return withPlace(text, r.place)
}

// pattern returns what the report has in common with others of the same cause. It lacks the place, and may be long.
func (r *report) pattern() string { return r.join(func(s statement) string { return s.pattern }) }

func (r *report) join(textOf func(statement) string) string {
	text := ""
	for _, s := range r.statements {
		switch {
		case text == "":
		case strings.HasSuffix(text, ":"):
			text += " "
		default:
			text += "; "
		}
		text += textOf(s)
	}
	return text
}

// withPlace shortens a text so that the place fits after it.
func withPlace(text, place string) string {
	return shortTo(text, maxText-utf8.RuneCountInString(place)) + place
}
