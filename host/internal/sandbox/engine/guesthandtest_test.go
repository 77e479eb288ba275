package engine_test

import (
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	conformed "github.com/guesthand/guesthand/abi/guest/conformance/go"
	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guesthandtest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// onlyModules holds the conformance rows that need a module.
var onlyModules = map[string]bool{"trap": true, "loop": true, "grow": true}

// A handler in an ordinary Go test has the same outcomes as in a host: the table of TestConformance holds for package
// guesthandtest too.
func TestConformanceOfGuesthandtest(t *testing.T) {
	g := guest{dialect: engine.Native, panicText: "panic: boom at go.crash (handler.go:",
		boundsText: "panic: runtime error: index out of range [6] with length 1 at go.crash (handler.go:"}
	for _, row := range conformance {
		if onlyModules[row.name] {
			continue
		}
		t.Run(row.name, func(t *testing.T) {
			row.want.text, _, _ = strings.Cut(row.want.text, " (") // only a host explains a refusal
			got := natively(row)
			row.expect(t, g, got)
			if row.check != nil {
				row.check(t, got)
			}
		})
	}
}

// In a test, header names and keys follow the same rules as in a host.
func TestRulesOfGuesthandtest(t *testing.T) {
	r := guesthandtest.Run(func(*guesthand.Message) error {
		_, err := guesthand.Fetch(guesthand.Request{URL: "http://shop.example/", Header: map[string]string{"x-api-key": "k"}})
		_, long := guesthand.KVGet(strings.Repeat("k", 257))
		return errors.Join(err, long, guesthand.KVPut("", nil, 0), guesthand.KVPut(strings.Repeat("k", 256), nil, 0))
	}, guesthandtest.Message{KV: map[string]string{}, HTTP: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Api-Key") != "k" {
			t.Errorf("the request has the headers %v", r.Header)
		}
	})})
	if want := "kv get: malformed\nkv put: malformed"; r.Error != want {
		t.Errorf("error %q, want %q", r.Error, want)
	}
}

func TestSubjectOfGuesthandtest(t *testing.T) {
	for subject, want := range map[string]string{"orders.eu": "orders.eu", "": "mail"} {
		r := guesthandtest.Run(func(m *guesthand.Message) error { return errors.New(m.Subject()) }, guesthandtest.Message{Job: "mail", Subject: subject})
		if r.Error != want {
			t.Errorf("Subject() = %q, want %q", r.Error, want)
		}
	}
}

// natively runs a row with package guesthandtest.
func natively(row conformanceRow) conformedRun {
	m := guesthandtest.Message{
		ID: "id-1", Job: "conform", Queue: "default", Payload: []byte(row.payload), Header: row.headers,
		Attempt: 25, Failures: 2, Delays: 3, Stalls: 4, Interruptions: 5, MaxAttempts: 7,
		EnqueuedAt: time.UnixMilli(1700000000123), State: []byte("ab"),
		Config: map[string]string{"color": longValue}, Secrets: map[string]string{"key": "s3cret"},
		Sections: map[string]string{"conformance": "hello"},
	}
	if row.cfg == "granted" {
		m.HTTP, m.KV, m.Send = http.HandlerFunc(serve), map[string]string{}, []string{"next"}
		if row.stored != "" {
			m.KV["k"] = row.stored
		}
	}
	r := guesthandtest.Run(conformed.Handle, m)
	end := abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Delay: r.Delay}, Text: r.Error}
	for kind := abi.Success; kind <= abi.Pause; kind++ {
		if kind.String() == r.Outcome {
			end.Outcome.Kind = kind
		}
	}
	if strings.HasPrefix(r.Error, "panic: ") {
		end.Cause = abi.Trap
	}
	got := conformedRun{Result: engine.Result{End: end, Output: []byte(r.Output), State: r.State, StateWritten: true}}
	for _, s := range r.Sends {
		message := drivers.Message{Job: s.Job, Key: s.Key, Payload: s.Payload, Headers: drivers.Header{}}
		for name, value := range s.Header {
			message.Headers[name] = []string{value}
		}
		got.Sends = append(got.Sends, engine.Send{Queue: s.Queue, Delay: s.Delay, Message: message})
	}
	for _, line := range r.Log {
		word, text, _ := strings.Cut(line, " ")
		var level slog.Level
		if err := level.UnmarshalText([]byte(word)); err != nil {
			panic(err)
		}
		got.log = append(got.log, slog.Record{Level: level, Message: text})
	}
	return got
}

// serve answers like servers.
func serve(w http.ResponseWriter, r *http.Request) {
	answer, err := servers{}.Do(r.Context(), egress.Request{Method: r.Method, URL: r.URL.String(), Header: r.Header})
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	for name, values := range answer.Header {
		w.Header()[name] = values
	}
	w.WriteHeader(answer.Status)
	w.Write(answer.Body) //nolint:errcheck // a recorder has no errors
}
