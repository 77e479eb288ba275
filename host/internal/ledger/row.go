package ledger

import (
	"encoding/base64"
	"encoding/json"
	"math"
	"time"
	"unicode/utf8"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// plainSuccess reports whether the row is an ordinary success. There are many of them and they tell
// little, so they are packed, and dropped first if the writer is too slow.
// A success that the broker did not confirm is not ordinary, and neither is one after earlier
// attempts: laterPacked relies on finding those in other blocks.
func (r *Row) plainSuccess() bool {
	return r.Outcome == abi.Success.String() && r.Settlement == Acked && r.Attempt <= 1
}

// memory returns roughly how many bytes a buffered row takes. Its struct is larger than its stored form, and its result may be the
// beginning of a larger array.
func (r *Row) memory() int {
	const extra = 256
	return r.size() + extra + cap(r.Result) - len(r.Result)
}

// size returns roughly how many bytes a row has.
func (r *Row) size() int {
	const fixed = 256
	return fixed + len(r.ID) + len(r.Key) + len(r.Error) + len(r.Log) + len(r.Result) + len(r.Customer) + len(r.Awaits) + len(r.Name) +
		len(r.Tree) + len(r.Alias) + r.Message.size() + r.Links.size()
}

// timeFormat is RFC 3339, always with nine digits of nanoseconds.
const timeFormat = "2006-01-02T15:04:05.000000000Z07:00"

type rowJSON struct {
	ID           string  `json:"id"`
	Key          string  `json:"key,omitempty"`
	Queue        string  `json:"queue"`
	Job          string  `json:"job"`
	Name         string  `json:"name,omitempty"`
	Attempt      int     `json:"attempt"`
	Failures     int     `json:"failures"`
	Delays       int     `json:"delays"`
	Outcome      string  `json:"outcome"`
	Cause        string  `json:"cause"`
	Code         int     `json:"code"`
	DelayMS      int64   `json:"delay_ms"`
	Error        string  `json:"error"`
	Summary      string  `json:"summary,omitempty"` // of an error of several lines
	Log          string  `json:"log,omitempty"`
	Started      *string `json:"started"`
	Finished     *string `json:"finished"`
	CPUMS        float64 `json:"cpu_ms,omitempty"`
	Settlement   string  `json:"settlement"`
	Digest       string  `json:"digest"`
	Worker       string  `json:"worker"`
	Customer     string  `json:"customer,omitempty"`
	Awaits       string  `json:"awaits,omitempty"`
	Tree         string  `json:"tree,omitempty"`
	Alias        string  `json:"alias,omitempty"`
	Result       string  `json:"result"`
	ResultBase64 *string `json:"result_base64,omitempty"`

	Message *Message `json:"message,omitempty"`
	Links   *Links   `json:"links,omitempty"`
	Match   string   `json:"match,omitempty"`
}

// MarshalJSON writes every field, except for an empty key, name, log, customer, signal, processor time, tree or alias.
// Times are in UTC, or null if unknown,
// and the delay is in milliseconds. If the result is not UTF-8, it goes into result_base64 and result is empty.
func (r Row) MarshalJSON() ([]byte, error) {
	j := rowJSON{
		ID: r.ID, Key: r.Key, Queue: r.Queue, Job: r.Job, Name: r.Name,
		Attempt: r.Attempt, Failures: r.Failures, Delays: r.Delays,
		Outcome: r.Outcome, Cause: r.Cause, Code: r.Code, DelayMS: r.Delay.Milliseconds(), Error: r.Error,
		Summary: causes.Summary(r.Error), Log: r.Log,
		Started: timeText(r.Started), Finished: timeText(r.Finished), CPUMS: float64(r.CPU) / float64(time.Millisecond),
		Settlement: r.Settlement, Digest: r.Digest, Worker: r.Worker, Customer: r.Customer, Awaits: r.Awaits,
		Tree: r.Tree, Alias: r.Alias, Message: r.Message, Links: r.Links, Match: r.Match,
	}
	if utf8.Valid(r.Result) {
		j.Result = string(r.Result)
	} else {
		s := base64.StdEncoding.EncodeToString(r.Result)
		j.ResultBase64 = &s
	}
	return json.Marshal(j)
}

// UnmarshalJSON reads what MarshalJSON writes.
func (r *Row) UnmarshalJSON(b []byte) error {
	var j rowJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	row := Row{
		ID: j.ID, Key: j.Key, Queue: j.Queue, Job: j.Job, Name: j.Name,
		Attempt: j.Attempt, Failures: j.Failures, Delays: j.Delays,
		Outcome: j.Outcome, Cause: j.Cause, Code: j.Code, Delay: time.Duration(j.DelayMS) * time.Millisecond, Error: j.Error,
		Log: j.Log, CPU: time.Duration(math.Round(j.CPUMS * float64(time.Millisecond))),
		Settlement: j.Settlement, Digest: j.Digest, Worker: j.Worker, Customer: j.Customer, Awaits: j.Awaits,
		Tree: j.Tree, Alias: j.Alias, Message: j.Message, Links: j.Links, Match: j.Match,
	}
	var err error
	if row.Started, err = parseTime(j.Started); err != nil {
		return err
	}
	if row.Finished, err = parseTime(j.Finished); err != nil {
		return err
	}
	switch {
	case j.ResultBase64 != nil:
		if row.Result, err = base64.StdEncoding.DecodeString(*j.ResultBase64); err != nil {
			return err
		}
	case j.Result != "":
		row.Result = []byte(j.Result)
	}
	*r = row
	return nil
}

func timeText(t time.Time) *string {
	if t.IsZero() {
		return nil
	}
	s := t.UTC().Format(timeFormat)
	return &s
}

func parseTime(s *string) (time.Time, error) {
	if s == nil {
		return time.Time{}, nil
	}
	return time.Parse(time.RFC3339Nano, *s)
}
