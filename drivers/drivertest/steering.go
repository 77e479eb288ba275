package drivertest

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// native sends a message as another producer would, or with Send if the broker has no other way.
func (s *suite) native(q drivers.Queue, h drivers.Header) {
	s.Helper()
	if s.h.Native == nil {
		s.sendMessages(q, drivers.Message{Headers: h})
		return
	}
	h.Set(abi.HeaderJob, "job")
	s.h.Native(s.T, s.name, []byte("payload"), h)
}

// notBeforeForms: a producer may write the time in many forms.
func notBeforeForms(s *suite) {
	q := s.worker("a")
	at := time.Now().Add(2 * time.Hour).UTC()
	berlin := at.In(time.FixedZone("", 3600))
	s.native(q, drivers.Header{abi.HeaderID: {"past"}, abi.HeaderNotBefore: {strconv.FormatInt(at.Unix()-10000, 10)}})
	s.ack(q, s.takeByID(q, "past")...)
	for i, v := range []string{
		at.Format(time.RFC3339), berlin.Format(time.RFC3339Nano), berlin.Format("2006-01-02T15:04:05-0700"),
		at.Format("2006-01-02 15:04:05"), strings.ToLower(at.Format(time.RFC3339)),
		at.Format("Mon, 02 Jan 2006 15:04:05 GMT"), strconv.FormatInt(at.Unix(), 10), strconv.FormatInt(at.UnixMilli(), 10), "9999-12-31T23:59:59Z",
	} {
		s.native(q, drivers.Header{abi.HeaderID: {"later " + strconv.Itoa(i)}, abi.HeaderNotBefore: {v}})
	}
	s.sendMessages(q, drivers.Message{ID: "never", NotBefore: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)})
	s.nothing(q, 300*time.Millisecond)
}

// notUnderstood: a header with an invalid value is an error. It is never ignored.
func notUnderstood(s *suite) {
	q := s.worker("a")
	for name, v := range map[string]string{
		abi.HeaderNotBefore: "tomorrow", "guesthand-max-attempts": "three", abi.HeaderMaxDelays: "-1",
	} {
		sent := q.Send(s.Context(), []drivers.Message{{Job: "job", Headers: drivers.Header{name: {v}}}})
		if err := sent[0].Err; !errors.Is(err, drivers.ErrInvalid) || !strings.Contains(err.Error(), name+`: "`+v+`"`) {
			s.Errorf("send with %s: %s: %v", name, v, err)
		}
		if s.h.Native == nil {
			continue
		}
		s.native(q, drivers.Header{abi.HeaderID: {"m"}, name: {v}})
		d := s.take(q, 1)[0]
		if d.ID != "m" || !strings.Contains(d.Broken, name+`: "`+v+`"`) {
			s.Errorf("%s: %s came as %q, broken %q", name, v, d.ID, d.Broken)
		}
		s.ack(q, d)
	}
	s.finished(q)
}

// foreignLimits: numbers and names from other producers are limited when they are received, so that
// they cannot break the counts.
func foreignLimits(s *suite) {
	if s.h.Native == nil {
		s.Skip("messages can only come from Send")
	}
	q := s.worker("a")
	dl := s.deadLetters(q)
	for _, prior := range []string{"9223372036854775807", "-9223372036854775808", "99999999999999999999999"} {
		long := strings.Repeat("long", 200)
		s.native(q, drivers.Header{abi.HeaderID: {long}, abi.HeaderPrior: {prior}, abi.HeaderMaxAttempts: {"2"}})
		d := s.take(q, 1)[0]
		if n := d.Carry.Attempt(); n < 1 || n > drivers.MaxCount+1 {
			s.Errorf("%s: %s makes attempt %d", abi.HeaderPrior, prior, n)
		}
		if len(d.ID) > drivers.MaxName || !strings.HasPrefix(d.ID, "longlong") || d.MaxAttempts != 2 {
			s.Errorf("id %q, at most %d attempts", d.ID, d.MaxAttempts)
		}
		death := &drivers.Death{Reason: "r", Time: time.Now()}
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Death: death, Carry: d.Carry})
		s.eventually(func() (bool, string) {
			ls, err := dl.GetDead(s.Context(), d.ID)
			if err != nil || len(ls) != 1 {
				return false, "no dead letter of the shortened id"
			}
			return dl.DropDead(s.Context(), ls[0].Entry) == nil, "not dropped"
		})
	}
	s.finished(q)
}

// sendKeys: a key suppresses a second message of the same job, and Send reports the duplicate.
func sendKeys(s *suite) {
	q, other := s.worker("a"), s.worker("b")
	keyed := func(q drivers.Queue, id, job, key string) drivers.Sent {
		s.Helper()
		return q.Send(s.Context(), []drivers.Message{{ID: id, Job: job, Key: key}})[0]
	}
	if !s.caps.Keys {
		if err := keyed(q, "1", "job", "k").Err; !errors.Is(err, drivers.ErrUnsupported) {
			s.Errorf("key: %v, want ErrUnsupported since Caps.Keys is false", err)
		}
		s.finished(q)
		return
	}
	// dropped checks the result for a duplicate of first, whose id the broker may have forgotten.
	dropped := func(got drivers.Sent, first string, forgotten bool) {
		s.Helper()
		if s.h.SilentKeys {
			got.ID, got.Duplicate = first, true
		}
		if got.Err != nil || !got.Duplicate || got.ID != first && !(forgotten && got.ID == "") {
			s.Errorf("got %+v, want a duplicate of %q", got, first)
		}
	}
	for _, m := range [][3]string{{"1", "job", "k"}, {"2", "job", "k two/ü"}, {"3", "other job", "k"}} {
		if got := keyed(q, m[0], m[1], m[2]); got != (drivers.Sent{ID: m[0]}) {
			s.Errorf("send %q: %+v", m, got)
		}
	}
	dropped(keyed(q, "again", "job", "k"), "1", false)
	dropped(keyed(other, "other worker", "job", "k"), "1", false)
	dropped(keyed(q, "3", "other job", "k"), "3", false)
	batch := []drivers.Message{{ID: "4", Job: "job", Key: "b"}, {ID: "5", Job: "job", Key: "b"}, {ID: "6", Job: "job"}}
	sent := q.Send(s.Context(), batch)
	if sent[0] != (drivers.Sent{ID: "4"}) || sent[2] != (drivers.Sent{ID: "6"}) {
		s.Errorf("a batch: %+v", sent)
	}
	dropped(sent[1], "4", false)
	ds := s.takeByID(q, "1", "2", "3", "4", "6")
	if ds[0].Key != "k" || ds[4].Key != "" {
		s.Errorf("the deliveries have the keys %q and %q, want k and none", ds[0].Key, ds[4].Key)
	}
	s.ack(q, ds[1:]...)
	// A key never suppresses a redelivery, and the broker remembers it after the message is
	// finished.
	s.settle(q, drivers.Settlement{Delivery: ds[0], Verdict: drivers.Requeue})
	s.ack(q, s.takeByID(q, "1")...)
	dropped(keyed(other, "after the end", "job", "k"), "1", true)
	s.send(q, "no key", "no key either")
	s.ack(q, s.takeByID(q, "no key", "no key either")...)
	s.nothing(q, 100*time.Millisecond)
	s.finished(q)
}
