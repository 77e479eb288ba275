package guestlog_test

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logtext"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/guestlog"
)

const keep = 4 << 10

// keptRun is a run whose log the ledger keeps.
type keptRun struct {
	guestlog.Log
	silent bool
	lines  *guestlog.Lines
}

func (r *keptRun) Describe() guestlog.Run {
	return guestlog.Run{Logger: slog.New(slog.DiscardHandler), Keep: keep, Silent: r.silent}
}

func (r *keptRun) Publish(lines *guestlog.Lines) { r.lines = lines }

func newKeptRun(budget int) *keptRun {
	r := new(keptRun)
	r.Begin(r, guestlog.NewMeter(budget), nil, budget)
	return r
}

func TestKeptLogAccountsForEveryLine(t *testing.T) {
	const lines = 5000
	for name, budget := range map[string]int{"within the budget": 1 << 20, "beyond the budget": 1000} {
		r := newKeptRun(budget)
		r.Write(slog.LevelError, []byte("the only error"))
		for i := range lines {
			r.Write(slog.LevelWarn, []byte("one of many warnings"))
			r.Write(slog.LevelDebug, []byte("a detail"))
			r.Stdout(fmt.Appendf(nil, "step %d\n", i))
		}
		r.Flush()
		log := r.Kept(time.Now(), keep)
		records, _ := logtext.Parse(log)
		count := 0
		for _, record := range records {
			count += max(1, record.LeftOut())
			if record.LeftOut() > 0 && record.Level != slog.LevelWarn {
				t.Errorf("%s: the gap has the level %s, want that of the dropped warnings", name, record.Level)
			}
		}
		if count != 1+3*lines || len(log) > keep {
			t.Errorf("%s: %d bytes stand for %d lines, want at most %d for %d", name, len(log), count, keep, 1+3*lines)
		}
		if records[0].Text != "the only error" || !strings.HasSuffix(log, fmt.Sprint("INFO step ", lines-1)) {
			t.Errorf("%s: the log is\n%s\nwant it to begin with the error, and to end with the last step", name, log)
		}
	}
}

func TestStackOutlastsAFullLog(t *testing.T) {
	r := newKeptRun(1 << 20)
	for range 1000 {
		r.Write(slog.LevelInfo, []byte("a step"))
	}
	r.Write(slog.LevelDebug, []byte("no price\n"+strings.Repeat("    at f\n", 1000)+"    at handle"))
	r.Write(slog.LevelWarn, []byte("unfinished work was dropped"))
	got := r.Tail("")
	if !strings.Contains(got, "DEBUG no price\n") || !strings.Contains(got, "[...]") || !strings.Contains(got, "at handle\nWARN ") {
		t.Errorf("Tail() = %s\nwant the start and the end of the stack, with a mark between them", got)
	}
}

func TestWhoSeesALine(t *testing.T) {
	r := newKeptRun(1 << 20)
	r.silent = true
	r.Write(slog.LevelInfo, []byte("repeated"))
	r.silent = false
	r.Remark(slog.LevelDebug, []byte("HTTP response"))
	later := time.Now().Add(time.Hour) // so that all times are 0
	got := fmt.Sprintf("%q %q %q", r.Kept(later, keep), r.KeptWithStack(later, 0, "  at f\n+0.000s ERROR g\n"), r.Tail(""))
	if want := `"" "+0.000s DEBUG HTTP response\n  at f\n  +0.000s ERROR g" "INFO repeated\nDEBUG HTTP response"`; got != want {
		t.Errorf("a success, a failure and a dead letter have %s, want %s", got, want)
	}
}

func TestLinesCanBeReadDuringTheRun(t *testing.T) {
	r := newKeptRun(1 << 20)
	r.Write(slog.LevelWarn, []byte("first"))
	var reader sync.WaitGroup
	reader.Go(func() {
		for range 50 {
			if got := r.lines.Text(time.Now(), keep, false); !strings.HasPrefix(got, "+0.000s WARN first\n") {
				t.Errorf("Text() = %.50q, want the warning first", got)
			}
		}
	})
	for range 2000 {
		r.Write(slog.LevelInfo, []byte("a step"))
	}
	reader.Wait()
}
