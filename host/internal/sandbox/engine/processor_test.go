package engine_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestProcessorTimeOfARun(t *testing.T) {
	const limit = 50 * time.Millisecond
	e := newEngine(t, engine.Options{})
	start := func(timeout time.Duration) *engine.Module {
		m := load(t, e, goGuest(t, "native"), engine.Config{CPU: limit, Timeout: timeout})
		if err := m.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		return m
	}
	m := start(time.Minute)
	r := run(m, "loop")
	if !strings.Contains(r.End.Text, "of 50ms exceeded (cpu)") {
		t.Errorf("a loop ended with %s %q, want a text that names cpu", r.End.Cause, r.End.Text)
	}
	if !m.Info().Metered {
		return
	}
	if r.End.Cause != abi.Limit || r.CPU < limit || r.CPU > 10*limit {
		t.Errorf("a loop ended with the cause %s after %s of processor time, want %s after about %s", r.End.Cause, r.CPU, abi.Limit, limit)
	}
	if r := run(start(6*limit), "sleep"); r.End.Cause != abi.Timeout || r.CPU <= 0 || r.CPU > limit {
		t.Errorf("a sleep ended with the cause %s after %s of processor time, want %s after nearly none", r.End.Cause, r.CPU, abi.Timeout)
	}
}

func TestProcessorTimeOfAFailedStart(t *testing.T) {
	var reported atomic.Int64
	cfg := engine.Config{StartTimeout: 200 * time.Millisecond, OnCPU: func(d time.Duration) { reported.Add(int64(d)) }}
	m := load(t, newEngine(t, engine.Options{}), wat(t, "init_loop"), cfg)
	if err := m.Start(t.Context()); err == nil {
		t.Fatal("Start() of a module that loops = nil, want an error")
	}
	if got := m.StartCPU(); got < time.Millisecond || got != time.Duration(reported.Load()) {
		t.Errorf("StartCPU() = %s, and OnCPU got %s; want the same, and at least 1ms", got, time.Duration(reported.Load()))
	}
	if r := run(m, ""); r.CPU < time.Millisecond || m.StartCPU() != time.Duration(reported.Load()) {
		t.Errorf("a start for a message: CPU = %s, and OnCPU has got %s; want it only in the result", r.CPU, time.Duration(reported.Load()))
	}
}

// BenchmarkMeter reports x-unmetered: the time of a fresh run, divided by that time without the meter's part.
func BenchmarkMeter(b *testing.B) {
	for _, language := range []string{"c", "go/native", "javascript"} {
		b.Run(language, func(b *testing.B) {
			m := load(b, newEngine(b, engine.Options{}), guestNamed(b, language).module(b), engine.Config{Job: "conform"})
			if err := m.Start(b.Context()); err != nil {
				b.Fatal(err)
			}
			var c engine.Call
			const batch = 200
			timeOf := func(step func()) time.Duration {
				began := time.Now()
				for range batch {
					step()
				}
				return time.Since(began)
			}
			whole := time.Hour // the fastest batches are the least disturbed
			meter := time.Hour
			for b.Loop() {
				whole = min(whole, timeOf(func() {
					c.Reset(engine.Input{Payload: summed})
					m.Run(&c)
				}))
				meter = min(meter, timeOf(func() { engine.MeterOnly(m, &c) }))
			}
			b.ReportMetric(float64(whole)/batch, "ns/op")
			b.ReportMetric(float64(whole)/float64(whole-meter), "x-unmetered")
		})
	}
}

func TestCustomersLimitIncludesAStartForAMessage(t *testing.T) {
	e := newEngine(t, engine.Options{})
	for customer, want := range map[string]string{"": "(start_timeout)", "acme": "(cpu), including the start"} {
		cfg := engine.Config{CPU: 20 * time.Millisecond, Timeout: time.Minute, StartTimeout: 200 * time.Millisecond}
		cfg.Customer = customer
		if err := load(t, e, wat(t, "init_loop"), cfg).Start(t.Context()); err == nil || !strings.Contains(err.Error(), "(start_timeout)") {
			t.Errorf("customer %q: Start() = %v, want it to name start_timeout", customer, err)
		}
		if customer != "" {
			cfg.StartTimeout = time.Minute
		}
		if r := run(load(t, e, wat(t, "init_loop"), cfg), ""); !strings.Contains(r.End.Text, want) {
			t.Errorf("customer %q: a start for a message ended with %q, want %q in it", customer, r.End.Text, want)
		}
	}
}
