// Package logtext writes and reads the text in which the ledger keeps a run's log. People read that text as it is:
//
//	+0.002s WARN the discount was ignored
//	+0.950s INFO [312 lines are left out]
//	+0.951s ERROR a record of
//		several lines
//	  at main.total (main.go:47)
//
// A record begins with its time since the start of the run. Its further lines begin with a tab, so that a handler cannot
// make them pass for records. The stack of a crash comes last, indented with spaces. The records of older hosts and of
// dead letters have no times.
package logtext

import (
	"bytes"
	"log/slog"
	"strconv"
	"strings"
	"time"
)

// Record is one call of a logger, or one printed line.
type Record struct {
	After time.Duration // since the start of the run; negative if it is unknown
	Level slog.Level
	Text  string
}

// Running is the outcome in the row that has the log of a run in progress.
const Running = "running"

// Levels are the levels of records, the lowest first.
var Levels = []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError}

// AppendTime appends what comes before the level of a record.
func AppendTime(dst []byte, after time.Duration) []byte {
	ms := max(after, 0).Milliseconds()
	dst = strconv.AppendInt(append(dst, '+'), ms/1000, 10)
	return append(dst, '.', byte('0'+ms/100%10), byte('0'+ms/10%10), byte('0'+ms%10), 's', ' ')
}

// AppendText appends the text of a record, or a part of it.
func AppendText(dst, text []byte) []byte {
	for {
		line, rest, more := bytes.Cut(text, []byte("\n"))
		dst = append(dst, line...)
		if !more {
			return dst
		}
		dst = append(dst, "\n\t"...)
		text = rest
	}
}

// Gap returns the text of the record that stands for so many lines that were not kept.
func Gap(lines int) string {
	if lines == 1 {
		return "[1 line is left out]"
	}
	return "[" + strconv.Itoa(lines) + " lines are left out]"
}

// LeftOut returns for how many lines the record stands if its text comes from Gap, and otherwise 0.
func (r Record) LeftOut() int {
	number, _, _ := strings.Cut(strings.TrimPrefix(r.Text, "["), " ")
	if n, err := strconv.Atoi(number); err == nil && n > 0 && r.Text == Gap(n) {
		return n
	}
	return 0
}

// Parse returns the records of a log, and the stack after them. In a log without times, that stack is a part of the last record.
func Parse(log string) (records []Record, stack string) {
	timed := strings.HasPrefix(log, "+")
	begin := 0 // where the text of the last record begins
	at := 0
	for line := range strings.Lines(log) {
		end := at + len(strings.TrimSuffix(line, "\n"))
		r, isRecord := parseLine(log[at:end], timed)
		switch {
		case isRecord:
			records = append(records, r)
			begin = end - len(r.Text)
		case len(records) == 0, timed && !strings.HasPrefix(line, "\t"):
			stack = log[at:]
		default:
			records[len(records)-1].Text = log[begin:end]
		}
		if stack != "" {
			break
		}
		at += len(line)
	}
	for i := 0; timed && i < len(records); i++ {
		records[i].Text = strings.ReplaceAll(records[i].Text, "\n\t", "\n")
	}
	return records, stack
}

// parseLine reads the first line of a record.
func parseLine(line string, timed bool) (r Record, ok bool) {
	r.After = -1
	if timed {
		if !strings.HasPrefix(line, "+") {
			return r, false
		}
		offset, rest, _ := strings.Cut(line, " ")
		after, err := time.ParseDuration(offset)
		if err != nil {
			return r, false
		}
		r.After = after
		line = rest
	}
	name, text, _ := strings.Cut(line, " ")
	for _, level := range Levels {
		if name == level.String() {
			r.Level = level
			r.Text = text
			return r, true
		}
	}
	return r, false
}

// Signs returns texts of which a log has at least one if it has a record of this level or a higher one. A search for them is
// quicker than Parse, but also finds records that only quote them.
func Signs(lowest slog.Level) (signs []string) {
	for _, level := range Levels {
		if level >= lowest {
			signs = append(signs, level.String()+" ")
		}
	}
	return signs
}
