package build

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

var (
	// Compilers write the place before their message, and interpreters after an exception.
	placeFirst = lazy.Regexp(`(?m)^([^:\s][^:\n]*\.\w+):(\d+)(?::(\d+))?(?:: (.*))?$`)
	placeLast  = lazy.Regexp(`(?s)^(?:[^\n]*?: an instance cannot start: )?(.*) at (?:[^\n]* \()?` +
		`([^:()\n]+\.(?:py|[cm]?[jt]sx?)):(\d+)(?::(\d+))?\)?$`)
)

// Mistakes returns the causes of the error with which Run has ended. There is at least one.
func Mistakes(err error, findings report.Report) (all []report.Mistake) {
	if len(findings.Mistakes) > 0 {
		return findings.Mistakes
	}
	if found := placeLast.FindStringSubmatch(err.Error()); found != nil {
		if file, err := url.PathUnescape(found[2]); err == nil { // a stack escapes brackets
			found[2] = file
		}
		return []report.Mistake{mistakeAt(found[2], found[3], found[4], found[1])}
	}
	for _, found := range placeFirst.FindAllStringSubmatch(err.Error(), -1) {
		all = append(all, mistakeAt(found[1], found[2], found[3], found[4]))
	}
	if len(all) > 0 {
		return all
	}
	for _, o := range findings.Obstacles {
		m := report.Mistake{Message: o.What + "; " + o.Remedy}
		if found := placeFirst.FindStringSubmatch(o.Where); found != nil {
			m = mistakeAt(found[1], found[2], found[3], m.Message)
		}
		if o.Fatal {
			all = append(all, m)
		}
	}
	if len(all) > 0 {
		return all
	}
	return []report.Mistake{{Message: err.Error()}}
}

func mistakeAt(file, line, column, message string) report.Mistake {
	m := report.Mistake{File: strings.TrimPrefix(file, "./"), Message: message}
	m.Line, _ = strconv.Atoi(line)
	m.Column, _ = strconv.Atoi(column) // 0 for ""
	return m
}
