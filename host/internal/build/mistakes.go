package build

import (
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// Mistake is one cause of a failed build, for an editor. Lines and columns count from 1, and are 0 if they are not known.
type Mistake struct {
	File    string `json:"file"` // "" if the cause has no place
	Line    int    `json:"line"`
	Column  int    `json:"column"`
	Message string `json:"message"`
}

var (
	// Compilers write the place before their message, and interpreters after an exception.
	placeFirst = lazy.Regexp(`^([^:\s][^:]*\.\w+):(\d+)(?::(\d+))?(?:: (.*))?$`)
	placeLast  = lazy.Regexp(`^(?:.*?: an instance cannot start: )?(.*) at (?:.* \()?` +
		`([^:()]+\.\w+):(\d+)(?::(\d+))?\)?$`)
)

// Mistakes returns the causes of the error with which Run has ended. There is at least one.
func Mistakes(err error, findings report.Report) (all []Mistake) {
	for line := range strings.Lines(err.Error()) {
		if m, ok := mistakeIn(strings.TrimRight(line, "\n")); ok {
			all = append(all, m)
		} else if len(all) > 0 && strings.HasPrefix(line, "\t") { // Go's compiler continues a message so
			all[len(all)-1].Message += "\n" + strings.TrimSpace(line)
		}
	}
	if len(all) > 0 {
		return all
	}
	for _, o := range findings.Obstacles {
		if o.Fatal {
			m, _ := mistakeIn(o.Where)
			m.Message = o.What + "; " + o.Remedy
			all = append(all, m)
		}
	}
	if len(all) > 0 {
		return all
	}
	return []Mistake{{Message: err.Error()}}
}

func mistakeIn(line string) (m Mistake, ok bool) {
	if found := placeFirst.FindStringSubmatch(line); found != nil {
		return mistakeAt(found[1], found[2], found[3], found[4]), true
	}
	if found := placeLast.FindStringSubmatch(line); found != nil {
		return mistakeAt(found[2], found[3], found[4], found[1]), true
	}
	return m, false
}

func mistakeAt(file, line, column, message string) Mistake {
	m := Mistake{File: strings.TrimPrefix(file, "./"), Message: message}
	m.Line, _ = strconv.Atoi(line)
	m.Column, _ = strconv.Atoi(column) // 0 for ""
	return m
}
