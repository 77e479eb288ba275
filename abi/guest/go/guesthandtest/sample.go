//go:build !wasip1

package guesthandtest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode/utf16"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

const expectedFile = "expected.json"

// Samples runs each sample of the folder payloads as a subtest with the sample's name. base is as for [RunSample].
func Samples(t *testing.T, handle func(*guesthand.Message) error, base Message) {
	t.Helper()
	files, err := os.ReadDir("payloads")
	if err != nil {
		t.Fatal(err)
	}
	entries, err := readEntries("payloads")
	if err != nil {
		t.Fatalf("payloads/%s: %v", expectedFile, err)
	}
	for name := range entries {
		if !slices.ContainsFunc(files, func(f fs.DirEntry) bool { return f.Name() == name }) {
			t.Errorf("payloads/%s names %s, which does not exist", expectedFile, name)
		}
	}
	for _, f := range files {
		if f.IsDir() || f.Name() == expectedFile || strings.HasPrefix(f.Name(), ".") {
			continue
		}
		t.Run(f.Name(), func(t *testing.T) {
			got, err := RunSample(handle, filepath.Join("payloads", f.Name()), base)
			if err != nil {
				t.Fatal(err)
			}
			if got.Mismatch != "" {
				t.Errorf("%s: %s\nwant %s\n%s", got.Outcome, got.Error, got.Mismatch, strings.Join(append(got.Log, got.Stack), "\n"))
			}
		})
	}
}

// RunSample runs a sample of `guesthand test`: a file, with its entry in the expected.json beside it. The entry describes the
// message and answers its calls. base has what the entry lacks, such as Config and Secrets. Without a Send in base, all queues are
// allowed, and the run begins with a copy of KV. The error is for a sample that cannot be read; see Result.Mismatch for the rest.
func RunSample(handle func(*guesthand.Message) error, file string, base Message) (r Result, err error) {
	m := base
	if m.Payload, err = os.ReadFile(file); err != nil {
		return r, err
	}
	s, err := readEntry(file)
	if err != nil {
		return r, fmt.Errorf("%s: %s: %w", filepath.Join(filepath.Dir(file), expectedFile), filepath.Base(file), err)
	}
	m.ID, m.Queue, m.Job = cmp.Or(s.ID, m.ID, "test"), cmp.Or(s.Queue, m.Queue, "test"), cmp.Or(s.Job, m.Job, "test")
	m.Subject = cmp.Or(s.Subject, m.Subject)
	m.Header, m.KV = map[string][]string{}, map[string]string{}
	maps.Copy(m.Header, base.Header)
	maps.Copy(m.KV, base.KV)
	for name, value := range s.Headers {
		m.Header[name] = []string{value}
	}
	if s.HTTP != nil {
		m.HTTP = http.HandlerFunc(s.serveHTTP)
	}
	h := &host{m: m, sample: s}
	if s.Members != nil {
		h.m.Members, h.members = nil, make([]member, len(s.Members))
	}
	for i, l := range s.Members {
		h.members[i] = l.member
		h.members[i].Result = append([]byte(l.Text.text), l.Result...)
	}
	r = h.run(handle)
	r.Mismatch = cmp.Or(s.callsMismatch(), s.endMismatch(r), s.sendsMismatch(r))
	return r, nil
}

// sample is an entry of expected.json. A list is nil if the entry says nothing about such calls.
type sample struct {
	Outcome, Error          string
	Result                  content
	Headers                 map[string]string
	ID, Queue, Job, Subject string
	Keep                    []string
	HTTP, KV, Signal, Send  []call
	Members                 []struct {
		member
		Text                   content `json:"result"`
		Queue, Reason, Summary string
	}

	mu         sync.Mutex
	unexpected string // the first call that the entry does not list
}

func readEntries(dir string) (entries map[string]json.RawMessage, err error) {
	text, err := os.ReadFile(filepath.Join(dir, expectedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err == nil {
		err = json.Unmarshal(asUTF8(text), &entries)
	}
	return entries, err
}

func readEntry(file string) (*sample, error) {
	s := new(sample)
	entries, err := readEntries(filepath.Dir(file))
	if err != nil || entries[filepath.Base(file)] == nil {
		return s, err
	}
	d := json.NewDecoder(bytes.NewReader(entries[filepath.Base(file)]))
	d.DisallowUnknownFields()
	if err := d.Decode(s); err != nil {
		return nil, fmt.Errorf("%w; natively, an entry has outcome, result, error, headers, subject, id, queue, job, members, keep, "+
			"http, kv, signal and send", err)
	}
	for _, l := range s.Members {
		if !slices.Contains(states, cmp.Or(l.State, states[0])) {
			return nil, fmt.Errorf("the state %q is not one of %q", l.State, states)
		}
	}
	for _, c := range slices.Concat(s.HTTP, s.KV, s.Signal, s.Send) {
		if err := c.check(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// asUTF8 returns a text as Windows' programs may have saved it.
func asUTF8(text []byte) []byte {
	if rest, ok := bytes.CutPrefix(text, []byte("\xff\xfe")); ok {
		var units []uint16
		for ; len(rest) > 1; rest = rest[2:] {
			units = append(units, binary.LittleEndian.Uint16(rest))
		}
		return []byte(string(utf16.Decode(units)))
	}
	return bytes.TrimPrefix(text, []byte("\ufeff"))
}

// lacksHTTP returns the remedy for a request that a sample does not answer. s may be nil.
func (s *sample) lacksHTTP() string {
	if s == nil {
		return ""
	}
	return `list the request under "http" in the sample's entry of ` + expectedFile
}

func (s *sample) endMismatch(r Result) string {
	switch {
	case s.Outcome == "" && s.Error == "" && r.Outcome != "success":
		return "outcome success, or another one in " + expectedFile
	case s.Outcome != "" && r.Outcome != s.Outcome:
		return "outcome " + s.Outcome
	case !s.Result.matches([]byte(r.Output)):
		return fmt.Sprintf("result %#q, not %#.500q", s.Result.text, r.Output)
	case !strings.Contains(r.Error, s.Error):
		return fmt.Sprintf("an error with %q", s.Error)
	}
	return ""
}
