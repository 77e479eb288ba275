package limits

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestMeasure(t *testing.T) {
	measured := &engine.StartInfo{Memory: 7}
	for _, tc := range []struct {
		failure, again error
		memory         uint64
		want           string // the limits of the second start, and whether Measure returns that start
	}{
		{nil, nil, 1, " false"},
		{errors.New("MemoryError: out of memory (memory) (start_timeout)"), nil, 1, " false"},
		{failed(startfail.InitialMemory, ""), nil, 1, " false"},
		{failed(startfail.Memory, ""), nil, 64 << 20, "1024 MiB, 50s true"},
		{failed(startfail.Timeout, ""), nil, 512 << 20, "2048 MiB, 50s true"},
		{failed(startfail.Memory, ""), errors.New("again"), 1, "1024 MiB, 50s false"},
	} {
		var raised string
		info := Measure(engine.Config{Memory: tc.memory, StartTimeout: 10 * time.Second}, tc.failure,
			func(cfg engine.Config) (*engine.StartInfo, error) {
				raised = fmt.Sprintf("%d MiB, %s", cfg.Memory>>20, cfg.StartTimeout)
				return measured, tc.again
			})
		if got := fmt.Sprint(raised, " ", info == measured); got != tc.want {
			t.Errorf("Measure() after the cause %d gives %q, want %q", engine.CauseOf(tc.failure), got, tc.want)
		}
	}
}

func TestSection(t *testing.T) {
	large := &engine.StartInfo{Memory: 100 << 20, Took: time.Minute}
	for _, tc := range []struct {
		job   string
		start *engine.StartInfo
		want  string
	}{
		{"a", nil, ""},
		{"a-b_1", large, "[handlers.a-b_1]\nmemory = \"192MiB\"\nstart_timeout = \"180s\""},
		{"a.b", &engine.StartInfo{Memory: 100 << 20}, "[handlers.\"a.b\"]\nmemory = \"192MiB\""},
	} {
		if got := Section(hosttest.Noop(t), engine.Config{Job: tc.job, Memory: 64 << 20}, tc.start); got != tc.want {
			t.Errorf("Section() for %s = %q, want %q", tc.job, got, tc.want)
		}
	}
}

func TestStart(t *testing.T) {
	e, err := engine.New(engine.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close(t.Context())
	if info, err := Start(t.Context(), e, hosttest.Noop(t), engine.Config{}); err != nil || info == nil {
		t.Errorf("Start() of a module = %v, %v; want its figures", info, err)
	}
	if _, err := Start(t.Context(), e, []byte("no module"), engine.Config{}); err == nil {
		t.Error("Start() of other bytes succeeds, want an error")
	}
}

// failed returns an error with a cause.
func failed(cause startfail.Cause, text string) error {
	return &engine.StartError{Text: text, Cause: cause}
}
