// Package runlog reads what handlers have logged, from the ledgers of all hosts and from their runs in progress. It serves
// `guesthand logs` and GET /v1/logs.
package runlog

import (
	"cmp"
	"log/slog"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logtext"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Line is a record of a handler's log, or the host's report that a run has failed.
type Line struct {
	Time  time.Time `json:"time"` // by the clock of the run's host
	Level string    `json:"level"`
	Text  string    `json:"text"` // may have several lines

	Queue    string `json:"queue"`
	Job      string `json:"job"`
	ID       string `json:"id"`
	Attempt  int    `json:"attempt"`
	Worker   string `json:"worker"`
	Customer string `json:"customer,omitempty"`
	// Run tells the runs of a message apart. It is when the run began, or when it ended if the beginning is unknown.
	Run time.Time `json:"run"`
	// Running is true if the run has not ended.
	Running bool `json:"running,omitempty"`
	// Failure is true if the line is the host's report of a failure, and does not come from the handler.
	Failure bool `json:"failure,omitempty"`
	// LeftOut is not 0 if the line stands for so many lines that were not kept. Level is then the highest level of those lines.
	LeftOut int `json:"left_out,omitempty"`
}

// runKey identifies a run.
type runKey struct {
	worker, queue, id string
	at                int64
}

func (l *Line) runKey() runKey { return runKey{l.Worker, l.Queue, l.ID, l.Run.UnixNano()} }

// lineOf returns what all lines of a run have in common.
func lineOf(r *ledger.Row) Line {
	l := Line{Queue: r.Queue, Job: r.Job, ID: r.ID, Attempt: r.Attempt, Worker: r.Worker, Customer: r.Customer,
		Run: r.Started.UTC(), Running: r.Outcome == logtext.Running}
	if r.Started.IsZero() {
		l.Run = r.Finished.UTC()
	}
	return l
}

// maxError is how much of a run's error a line has, in bytes.
const maxError = 4 << 10

// linesOf returns the lines of a run that have a level or a higher one, oldest first.
func linesOf(r *ledger.Row, lowest slog.Level) (lines []Line) {
	records, stack := logtext.Parse(r.Log)
	for _, record := range records {
		if record.Level < lowest {
			continue
		}
		l := lineOf(r)
		l.Time = r.Finished.UTC()
		if record.After >= 0 {
			l.Time = l.Run.Add(record.After)
		}
		l.Level = levelName(record.Level)
		l.Text = record.Text
		l.LeftOut = record.LeftOut()
		lines = append(lines, l)
	}
	if what := failureOf(r); what != "" {
		l := lineOf(r)
		l.Time = r.Finished.UTC()
		l.Level = levelName(slog.LevelError)
		l.Text = strings.TrimSpace(what + ": " + drivers.Abridge(cmp.Or(r.Error, r.Outcome), maxError) + "\n" + stack)
		l.Failure = true
		lines = append(lines, l)
	}
	return lines
}

func levelName(level slog.Level) string { return strings.ToLower(level.String()) }

// failureOf says what has become of a message after a failure. It returns "" for all other runs.
func failureOf(r *ledger.Row) string {
	switch {
	case r.Settlement == ledger.DeadLettered:
		return "the message is a dead letter"
	case r.Settlement == ledger.FellBack:
		return "the run on the canary has failed"
	}
	switch r.Outcome {
	case abi.Reject.String():
		return "the message is rejected"
	case abi.Retry.String(), abi.RetryAfter.String(), abi.Permanent.String(), string(abi.Stalled):
		return "the run has failed"
	}
	return ""
}
