// Package ledger keeps a record of every run in a SQLite file, for people and tools to read. A
// disk that fails or hangs holds up no run, and errors never stop the host. So it can lack any run, and the host
// must not need a row to treat a message correctly.
//
// Record only appends to a bounded buffer, and one goroutine writes the buffer to the file in
// batches. If that goroutine cannot keep up, plain successes are dropped first. Drops are counted
// and logged.
//
// Runs are plain rows of the table runs, which any SQLite tool can read. If many runs end at the
// same time, they are packed instead, about a thousand into one row of the table blocks: a row with
// its indexes for each would cost the host more than the runs themselves. Runs reads both tables.
// Other processes may read the file while the host writes.
package ledger

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// Row is one run as this host saw it. The worker that notices a stall writes the row of the stalled
// run, without a start time.
type Row struct {
	ID         string
	Key        string // against duplicates, if the producer set one
	Queue      string
	Job        string
	Name       string // the job that the message names, if its queue has chosen another handler
	Attempt    int
	Failures   int    // of the message so far, including this run
	Delays     int    // the same for delays
	Outcome    string // an outcome's name, or interrupted, stalled, lease-lost, cancelled, merged
	Cause      string // returned, exit, trap, memory, limit, timeout, load; "" for those last four outcomes
	Code       int    // the outcome's low byte; -1 if the run returned none
	Delay      time.Duration
	Error      string
	Log        string // the end of the run's log, and the stack of a crash
	Result     []byte
	Started    time.Time // zero if unknown
	Finished   time.Time
	Settlement string // one of the constants below
	Digest     string
	Worker     string
	Customer   string // whom the message is for, if the configuration says where messages name that
	Awaits     string // the name of the signal for which the message waits after this run
	// CPU is the processor time of the run, with the start of an instance for it. It is 0 if it is unknown.
	CPU time.Duration
	// Tree identifies the tree of follow-up messages that the message belongs to. It is "" if an older host has run the message. It
	// may also be "" for a message that is a tree of its own, and has succeeded in its first run.
	Tree string
	// Alias is Celery's id of a task that another task has sent.
	Alias string

	Message *Message // nil unless the configuration keeps payloads; of the runs with the same one, only the latest has it
	Links   *Links   // nil if the run has none
	// Match is the text around the place where a search has found the run in its payload or log. It is not stored.
	Match string
}

// The settlements: the verdict that the host sent to the broker, or why there is none.
const (
	Acked        = "acked"
	Retried      = "retried"
	Delayed      = "delayed"
	DeadLettered = "dead"
	Rejected     = "rejected"
	None         = "none"      // not settled, because the lease was lost
	Failed       = "failed"    // the broker did not confirm the verdict
	FellBack     = "fell-back" // the run of a canary failed, and the serving version took the message in the same attempt
)

// Final reports whether the message is finished after this run.
func (r *Row) Final() bool {
	switch r.Settlement {
	case Acked, DeadLettered, Rejected:
		return true
	}
	return false
}

// DefaultLimit is the limit of a Filter without one.
const DefaultLimit = 1000

// Filter selects rows. A zero field selects all.
type Filter struct {
	Queue, Job, Outcome, ID string    // only rows of one ID have their Log, Message and Links
	Since                   time.Time // finished at this time or later
	Before                  time.Time // finished before this time
	Failed                  bool      // only failures
	Dead                    bool      // only runs after which the message became a dead letter
	Text                    string    // only rows with this text in their id, key, customer, signal or error, in any case
	Deep                    bool      // Text is also sought in payloads, headers, logs and results
	Logged                  bool      // only rows that have a Log, and with it
	Customer                string    // only rows of this customer
	JobPrefix               string    // only rows whose job begins with this
	Limit                   int       // of the newest rows; 0: DefaultLimit
	MaxResult               int       // larger results are left out of their rows, in bytes; 0: no limit

	// Level is "", or the name of a level such as "WARN". With it, Logged selects the rows that may have a line of this level or
	// a higher one, and all failures and dead letters.
	Level string
	// Running makes a host add its runs in progress that have a log. The ledger itself ignores it.
	Running bool
	// Tree selects the rows of the tree with this mark. They have their links and one line of their error, but no payload, log or result.
	Tree string `json:"-"`
	// OrAlias lets ID select a row by its Alias too.
	OrAlias bool `json:"-"`

	again bool // select only rows after which the message was to run again
}

// Validate returns an error for an unknown outcome. It would match no row, which looks like good
// news.
func (f Filter) Validate() error {
	if words := append(abi.Words(), Merged); f.Outcome != "" && !slices.Contains(words, f.Outcome) {
		return fmt.Errorf("%q is not an outcome; there are %s", f.Outcome, strings.Join(words, ", "))
	}
	return nil
}

func (f Filter) limit() int {
	if f.Limit <= 0 {
		return DefaultLimit
	}
	return f.Limit
}

// maxResult returns the size of the largest result to read, in bytes, or -1 to read none.
func (f Filter) maxResult() int {
	switch {
	case f.again, f.Tree != "":
		return -1
	case f.MaxResult <= 0:
		return math.MaxInt
	}
	return f.MaxResult
}

func (f Filter) deep() bool { return f.Deep && f.Text != "" }

// withLogs reports whether the rows of the result have their Log.
func (f Filter) withLogs() bool { return f.ID != "" || f.Logged }

// withDetails reports whether the rows of the result have their Message and Links. A caller that wants no large results
// has no use for them.
func (f Filter) withDetails() bool { return f.ID != "" && f.MaxResult <= 0 && !f.again }

func (f Filter) withLinks() bool { return f.withDetails() || f.Tree != "" }

// listed takes out of a matching row what the filter does not ask for.
func (f Filter) listed(row Row) Row {
	if !f.withLogs() {
		row.Log = ""
	}
	if !f.withDetails() {
		row.Message = nil
	}
	if !f.withLinks() {
		row.Links = nil
	}
	if len(row.Result) > f.maxResult() {
		row.Result = nil
	}
	if f.Tree != "" && row.Error != "" {
		row.Error = causes.First(row.Error)
	}
	return row
}

// listedTexts returns the texts in which every search looks.
func (r *Row) listedTexts() []string {
	return []string{r.ID, r.Key, r.Error, r.Customer, r.Awaits, r.Name, r.Alias}
}

func (f Filter) matches(r *Row) bool {
	return (f.Queue == "" || f.Queue == r.Queue) && (f.Job == "" || f.Job == r.Job) && strings.HasPrefix(r.Job, f.JobPrefix) &&
		(f.Outcome == "" || f.Outcome == r.Outcome) && (f.ID == "" || f.ID == r.ID || (f.OrAlias && f.ID == r.Alias)) &&
		(f.Tree == "" || f.Tree == r.Tree) &&
		(!f.again || r.runsAgain()) && (!f.Failed || slices.Contains(failures, r.Outcome)) &&
		(!f.Logged || f.matchesLog(r)) && (!f.Dead || r.Settlement == DeadLettered) &&
		(f.Customer == "" || f.Customer == r.Customer) &&
		(f.Text == "" || contains(f.Text, r.listedTexts()...)) &&
		!r.Finished.Before(f.Since) && (f.Before.IsZero() || r.Finished.Before(f.Before))
}

// failures are the outcomes of runs that failed.
var failures = []string{abi.Retry.String(), abi.RetryAfter.String(), abi.Permanent.String(), abi.Reject.String(), string(abi.Stalled)}

func contains(text string, in ...string) bool {
	text = strings.ToLower(text)
	return slices.ContainsFunc(in, func(s string) bool { return strings.Contains(strings.ToLower(s), text) })
}

// Merged is the outcome of a unique or debounced message in whose place another one runs.
const Merged = "merged"
