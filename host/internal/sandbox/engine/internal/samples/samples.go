// Package samples has the author's messages from which a host makes a warm image: their section of the module, variations of
// them, and the comparison of a cold run with a warm one.
package samples

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// Section is the name of the custom section.
const Section = "guesthand.samples"

const version = 1

// Limits of the section.
const (
	Max       = 16
	maxSize   = 4 << 20
	maxValues = 200_000 // of its JSON, because each takes more memory than its text
	maxCalls  = 1000    // of a sample
	maxName   = 255
	maxTook   = time.Hour
)

// Sample is a message that has succeeded, with the answers that it got. It has no seed: the random numbers in an image must
// not be known to those who can read the module.
type Sample struct {
	Name, ID string
	Subject  string `json:",omitempty"`
	Headers  drivers.Header
	Payload  []byte
	KV       bool // the handler had a bucket
	Began    time.Time
	Took     time.Duration
	// Calls have neither headers nor bodies. The times of their answers count from Began.
	Calls []capability.Call
}

// section may also have the field Keep, which only the commands write and read.
type section struct {
	Version int
	Samples []Sample
}

// Of returns what a rehearsal needs of a record.
func Of(name string, r *tape.Record, took time.Duration) Sample {
	s := Sample{Name: name, ID: r.ID, Subject: r.Subject, Headers: r.Headers, Payload: r.Payload, KV: r.KV,
		Began: time.Unix(0, r.Began).UTC(), Took: took}
	for _, c := range r.Calls {
		kept := capability.Call{Name: c.Name, Target: c.Target}
		if c.Answer != nil {
			kept.Answer = new(*c.Answer)
			kept.Answer.At -= r.Began
		}
		s.Calls = append(s.Calls, kept)
	}
	return s
}

// Encode returns the content of the section.
func Encode(all []Sample) ([]byte, error) { return json.Marshal(section{version, all}) }

// Decode checks a section, and puts the handler's secrets in place of their marks.
func Decode(b []byte, own secrets.Set) ([]Sample, error) {
	if len(b) > maxSize || bytes.Count(b, []byte{','}) > maxValues {
		return nil, errTooLarge
	}
	var s section
	err := json.Unmarshal(b, &s)
	switch {
	case s.Version > version:
		return nil, fmt.Errorf("the samples have format %d, and this host reads %d; upgrade it", s.Version, version)
	case err != nil:
		return nil, fmt.Errorf("the section %s is damaged: %.200s", Section, err.Error())
	case len(s.Samples) == 0 || len(s.Samples) > Max:
		return nil, fmt.Errorf("there are %d samples, and a module can have 2 to %d", len(s.Samples), Max)
	}
	room := 2 * maxSize
	for i := range s.Samples {
		one := &s.Samples[i]
		if err := one.check(); err != nil {
			return nil, fmt.Errorf("sample %.100q %w", one.Name, err)
		}
		if room = one.reveal(own, room); room < 0 {
			return nil, errTooLarge
		}
	}
	return s.Samples, nil
}

var errTooLarge = fmt.Errorf("the samples with their answers take over %s or %d values; use smaller ones", bytesize.Text(maxSize), maxValues)

func (s *Sample) check() error {
	outOfTime := func(c capability.Call) bool {
		return c.Answer != nil && (c.Answer.At < 0 || c.Answer.At > int64(maxTook))
	}
	switch {
	case len(s.Name) > maxName || len(s.ID) > maxName:
		return fmt.Errorf("has a name or an id of over %d bytes", maxName)
	case len(s.Calls) > maxCalls:
		return fmt.Errorf("makes over %d calls; use a smaller one", maxCalls)
	case s.Began.Year() < 2000, s.Took < 0, s.Took > maxTook, slices.ContainsFunc(s.Calls, outOfTime):
		return errors.New("has a wrong time, or takes over an hour")
	}
	return nil
}

// reveal returns how many bytes of room are left for secrets. If that is negative, it has stopped early.
func (s *Sample) reveal(own secrets.Set, room int) int {
	longest := 0
	for _, form := range own {
		longest = max(longest, len(form.Text))
	}
	reveal := func(b []byte) []byte {
		if room -= longest * bytes.Count(b, []byte("[secret.")); room < 0 {
			return nil
		}
		return own.Reveal(b)
	}
	s.Payload = reveal(s.Payload)
	for _, values := range s.Headers {
		for i, v := range values {
			values[i] = string(reveal([]byte(v)))
		}
	}
	for _, c := range s.Calls {
		if c.Answer != nil {
			c.Answer.Body = reveal(c.Answer.Body)
		}
	}
	return room
}

// Differ reports whether there are two different payloads. With one, a value that stays from the first message looks right.
func Differ(all []Sample) bool {
	return slices.ContainsFunc(all, func(s Sample) bool { return !bytes.Equal(s.Payload, all[0].Payload) })
}

// Record returns the sample as a run that begins at the given time.
func (s *Sample) Record(at time.Time, timeout time.Duration) tape.Record {
	const maxAttempts = 5
	return tape.Record{ID: s.ID, Queue: "invoke", MaxAttempts: maxAttempts, EnqueuedAt: at, Headers: s.Headers, Payload: s.Payload,
		Subject: s.Subject, KV: s.KV, Calls: s.Calls, Began: at.UnixNano(), Deadline: at.Add(timeout).UnixNano(), Reseeded: true}
}
