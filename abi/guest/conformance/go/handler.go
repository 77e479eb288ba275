// Package conformance is kept only for compatibility: it is public, but it only serves the tests of this repository.
//
// The package is the conformance handler in Go. The commands below build its two forms. See
// README.md in the parent folder.
package conformance

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

var remembered string

// Handle does what the payload says.
func Handle(m *guesthand.Message) error {
	if m.Header("decode") != "" {
		return decode(m)
	}
	op, rest, _ := strings.Cut(string(m.Payload()), "\n")
	arg := strings.SplitN(rest+"\n\n", "\n", 4)
	switch op {
	case "":
		return write(m, "empty")
	case "echo":
		return write(m, rest)
	case "remember":
		before := remembered
		remembered = rest
		return write(m, before)
	case "sum":
		return write(m, strconv.FormatUint(uint64(sum(rest)), 10))
	case "fail":
		return fail(arg[0], arg[1], arg[2])
	case "wrap":
		return fmt.Errorf("outer: %w", fail(arg[0], arg[1], arg[2]))
	case "remark":
		return guesthand.RetryAfter(fmt.Errorf("outer: %w", fail("permanent", "0", "inner")), 5*time.Second)
	case "unmark":
		return guesthand.Retry(fmt.Errorf("outer: %w", fail("permanent", "0", "inner")))
	case "attributes":
		return attributes(m)
	case "result":
		return errors.Join(write(m, "one"), write(m, "two"))
	case "big":
		return big(m, arg[0])
	case "log":
		guesthand.Logf(guesthand.LevelDebug, "debug")
		guesthand.Logf(guesthand.LevelInfo, "info")
		guesthand.Logf(guesthand.LevelWarn, "warn")
		guesthand.Logf(guesthand.LevelError, "error")
		return nil
	case "remaining":
		return write(m, strconv.FormatInt(guesthand.Remaining().Milliseconds(), 10))
	case "state":
		if err := m.SetState(append(m.State(), 'x')); err != nil {
			return err
		}
		return guesthand.Delay(nil, time.Second)
	case "state-big":
		return m.SetState(make([]byte, 4097))
	case "http":
		return fetch(m, arg[0])
	case "together":
		return together(m, arg[0], arg[1])
	case "kv":
		return write(m, strings.Join(kv(), ","))
	case "await":
		payload, err := guesthand.Await("approval", time.Hour)
		return write(m, answer(err, string(payload)))
	case "send":
		return write(m, answer(send("X-Test", "yes"), "ok"))
	case "send-broken":
		return write(m, answer(send("X-Test", "yes\nno"), "ok")+","+answer(send("X:Test", "yes"), "ok"))
	}
	return crash(op)
}

func write(m *guesthand.Message, s string) error {
	_, err := m.WriteString(s)
	return err
}

func decode(m *guesthand.Message) error {
	var n int64
	if err := m.JSON(&n); err != nil {
		return err
	}
	return m.WriteJSON(n + 1)
}

func sum(s string) (n uint32) {
	for _, b := range []byte(s) {
		n += uint32(b)
	}
	return n
}

func fail(kind, ms, text string) error {
	n, err := strconv.Atoi(ms)
	if err != nil {
		return guesthand.Permanent(err)
	}
	d := time.Duration(min(n, math.MaxInt64/int(time.Millisecond))) * time.Millisecond
	var cause error
	if text != "" {
		cause = errors.New(text)
	}
	switch kind {
	case "retry":
		return guesthand.Retry(cause)
	case "retry-after":
		return guesthand.RetryAfter(cause, d)
	case "delay":
		return guesthand.Delay(cause, d)
	case "permanent":
		return guesthand.Permanent(cause)
	case "reject":
		return guesthand.Reject(cause)
	case "pause":
		return guesthand.Pause(cause, d)
	}
	return cause
}

func attributes(m *guesthand.Message) error {
	absent := "absent"
	if _, ok := guesthand.Attribute("config.none"); ok {
		absent = "present"
	}
	deadline := "none"
	if m.Deadline().After(m.EnqueuedAt()) {
		deadline = "later"
	}
	_, err := fmt.Fprintf(m, "id=%s\njob=%s\nqueue=%s\nattempt=%d\nfailures=%d\ndelays=%d\nstalls=%d\ninterruptions=%d\n"+
		"max_attempts=%d\nenqueued_at=%d\ndeadline=%s\nheaders=%s\nheader=%s\nconfig=%s\nsecret=%s\nsection=%s\n"+
		"traceparent=%s\nnone=%s\n",
		m.ID(), m.Job(), m.Queue(), m.Attempt(), m.Failures(), m.Delays(), m.Stalls(), m.Interruptions(),
		m.MaxAttempts(), m.EnqueuedAt().UnixMilli(), deadline, strings.Join(m.Headers(), ","), m.Header("x-tag"),
		guesthand.Config("color"), guesthand.Secret("key"), guesthand.Section("conformance"), m.Traceparent(), absent)
	return err
}

func big(m *guesthand.Message, size string) error {
	n, err := strconv.Atoi(size)
	if err != nil {
		return guesthand.Permanent(err)
	}
	piece := []byte(strings.Repeat("x", 64<<10))
	for ; n > 0; n -= len(piece) {
		if _, err := m.Write(piece[:min(n, len(piece))]); err != nil {
			return err
		}
	}
	return nil
}

func fetch(m *guesthand.Message, url string) error {
	r, err := guesthand.Fetch(guesthand.Request{URL: url})
	if err != nil {
		return err
	}
	if err := r.Err(); err != nil {
		return err
	}
	return write(m, fmt.Sprintf("%d %s %s", r.Status, r.Header("X-Test"), r.Body))
}

func together(m *guesthand.Message, urls ...string) error {
	pages := make([]string, len(urls))
	var wg sync.WaitGroup
	for i, url := range urls {
		wg.Go(func() {
			if r, err := guesthand.Fetch(guesthand.Request{URL: url}); err == nil {
				pages[i] = string(r.Body)
			}
		})
	}
	wg.Wait()
	return write(m, strings.Join(pages, ""))
}

func kv() []string {
	get := func() string {
		value, err := guesthand.KVGet("k")
		return answer(err, string(value))
	}
	create := func(value string) string {
		created, err := guesthand.KVCreate("k", []byte(value), time.Hour)
		if created {
			return "created"
		}
		return answer(err, "exists")
	}
	// Only in Go can the ttl be negative. The host must refuse it.
	if err := guesthand.KVPut("k", nil, -time.Second); !errors.Is(err, guesthand.ErrMalformed) {
		return []string{"a negative ttl is accepted"}
	}
	put := func(value string) string { return answer(guesthand.KVPut("k", []byte(value), 0), "ok") }
	remove := func() string { return answer(guesthand.KVDelete("k"), "ok") }
	return []string{get(), create("1"), create("2"), get(), put("3"), get(), remove(), remove()}
}

func send(name, value string) error {
	return guesthand.Send(guesthand.Outgoing{
		Queue: "next", Job: "conform", Payload: []byte("hello"), Key: "k1", Delay: 30 * time.Second,
		Header: map[string]string{name: value},
	})
}

// answer returns the text of a host error, or ok.
func answer(err error, ok string) string {
	var host guesthand.HostError
	if errors.As(err, &host) {
		return host.Error()
	}
	return ok
}

// hold keeps the memory of grow reachable, so that it is not collected.
var hold [][]byte

func crash(op string) error {
	switch op {
	case "panic":
		panic("boom")
	case "bounds":
		one := make([]int, len(op)-5)
		return fmt.Errorf("read %d", one[len(op)])
	case "trap":
		trap()
	case "loop":
		//lint:ignore SA5002 the host must end it
		for {
		}
	case "grow":
		for {
			hold = append(hold, make([]byte, 1<<20))
		}
	}
	return guesthand.Permanent(fmt.Errorf("unknown operation %s", op))
}
