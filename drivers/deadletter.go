package drivers

import (
	"encoding/base64"
	"encoding/json"
	"time"
	"unicode/utf8"
)

// DeadLetter is a dead letter as `guesthand dead`, the API and the page show it. It looks the
// same on every broker.
type DeadLetter struct {
	ID       string // the message's id; several dead letters may have the same
	Entry    string // the dead letter's own name, unique in its store
	Job      string
	Subject  string // as in Delivery
	Queue    string
	Reason   string
	Outcome  string
	Cause    string
	Tally    Tally
	Replays  int
	Enqueued time.Time
	Died     time.Time
	Digest   string
	Worker   string
	Headers  Header // the original message's, without Guesthand-Death-*
	Payload  []byte
	Errors   []RunError
}

type deadLetterJSON struct {
	ID            string     `json:"id"`
	Entry         string     `json:"entry"`
	Job           string     `json:"job"`
	Subject       string     `json:"subject,omitempty"`
	Queue         string     `json:"queue"`
	Reason        string     `json:"reason"`
	Outcome       string     `json:"outcome"`
	Cause         string     `json:"cause"`
	Failures      int        `json:"failures"`
	Delays        int        `json:"delays"`
	Stalls        int        `json:"stalls"`
	Interruptions int        `json:"interruptions"`
	Attempt       int        `json:"attempt"`
	Replays       int        `json:"replays"`
	Enqueued      time.Time  `json:"enqueued"`
	Died          time.Time  `json:"died"`
	Digest        string     `json:"digest"`
	Worker        string     `json:"worker"`
	Headers       Header     `json:"headers"`
	Payload       *string    `json:"payload,omitempty"`
	PayloadBase64 *string    `json:"payload_base64,omitempty"`
	Errors        []RunError `json:"errors"`
}

// LastAttempt is the number of the run that the message died of, or 0 if it never ran.
func (d DeadLetter) LastAttempt() int { return d.Tally.Attempt() - 1 }

// Size is the bytes of the payload and the headers, by which QueueOptions.FetchBytes bounds a page. The other fields are small.
func (d DeadLetter) Size() int {
	size := len(d.Payload)
	for name, values := range d.Headers {
		for _, v := range values {
			size += len(name) + len(v)
		}
	}
	return size
}

// MarshalJSON writes the payload as text if it is UTF-8, and as base64 otherwise.
func (d DeadLetter) MarshalJSON() ([]byte, error) {
	j := deadLetterJSON{
		ID: d.ID, Entry: d.Entry, Job: d.Job, Subject: d.Subject, Queue: d.Queue, Reason: d.Reason,
		Outcome: d.Outcome, Cause: d.Cause,
		Failures: d.Tally.Failures, Delays: d.Tally.Delays, Stalls: d.Tally.Stalls,
		Interruptions: d.Tally.Interruptions, Attempt: d.LastAttempt(), Replays: d.Replays,
		Enqueued: jsonTime(d.Enqueued), Died: jsonTime(d.Died), Digest: d.Digest, Worker: d.Worker,
		Headers: d.Headers, Errors: d.Errors,
	}
	if j.Headers == nil {
		j.Headers = Header{}
	}
	if j.Errors == nil {
		j.Errors = []RunError{}
	}
	if utf8.Valid(d.Payload) {
		s := string(d.Payload)
		j.Payload = &s
	} else {
		s := base64.StdEncoding.EncodeToString(d.Payload)
		j.PayloadBase64 = &s
	}
	return json.Marshal(j)
}

// jsonTime returns t in UTC, or zero if JSON cannot express it. A producer's clock may be off by
// thousands of years, and one such time would make the whole list fail.
func jsonTime(t time.Time) time.Time {
	t = t.UTC()
	if t.Year() < 0 || t.Year() > 9999 {
		return time.Time{}
	}
	return t
}

// UnmarshalJSON reads what MarshalJSON writes.
func (d *DeadLetter) UnmarshalJSON(b []byte) error {
	var j deadLetterJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	counts := Tally{Failures: j.Failures, Delays: j.Delays, Stalls: j.Stalls, Interruptions: j.Interruptions}
	counts.Prior = max(0, j.Attempt-(counts.Attempt()-1))
	*d = DeadLetter{
		ID: j.ID, Entry: j.Entry, Job: j.Job, Subject: j.Subject, Queue: j.Queue, Reason: j.Reason,
		Outcome: j.Outcome, Cause: j.Cause, Tally: counts, Replays: j.Replays,
		Enqueued: j.Enqueued, Died: j.Died, Digest: j.Digest, Worker: j.Worker,
		Headers: j.Headers, Errors: j.Errors,
	}
	switch {
	case j.PayloadBase64 != nil:
		p, err := base64.StdEncoding.DecodeString(*j.PayloadBase64)
		if err != nil {
			return err
		}
		d.Payload = p
	case j.Payload != nil:
		d.Payload = []byte(*j.Payload)
	}
	return nil
}
