package guestlog_test

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/guestlog"
)

type source struct{ logger *slog.Logger }

func (s source) Describe() guestlog.Run {
	return guestlog.Run{Logger: s.logger, Job: "job", ID: "m1", Attempt: 1}
}

func (source) Publish(*guestlog.Lines) {}

func newLog(budget int) (*guestlog.Log, *strings.Builder) {
	l, out := new(guestlog.Log), new(strings.Builder)
	logger := slog.New(slog.NewJSONHandler(out, &slog.HandlerOptions{Level: slog.LevelDebug}))
	l.Begin(source{logger}, guestlog.NewMeter(budget), nil, budget)
	return l, out
}

func TestLevelOfAPrintedLine(t *testing.T) {
	for line, want := range map[string]string{
		`{"level":"ERROR","message":"no"}`:          "ERROR",
		`{"levelname":"WARNING"}`:                   "WARN",
		`{"level":"debug"}`:                         "DEBUG",
		`{"level":50,"time":1}`:                     "ERROR",
		`{"level":20,"player":"ada"}`:               "INFO",
		`{"level":"ERROR"`:                          "INFO",
		"ERROR:root:no":                             "ERROR",
		"2026/01/02 12:00:00 WARN slow":             "WARN",
		"2026-01-02 12:00:00 [error    ] no":        "ERROR",
		"time=2026-01-02T12:00:00Z level=ERROR a=1": "ERROR",
		"there was no ERROR":                        "INFO",
		"ERRORS: 0":                                 "INFO",
	} {
		l, out := newLog(1000)
		l.Stderr([]byte(line + "\n"))
		var got struct{ Level, Msg string }
		if err := json.Unmarshal([]byte(out.String()), &got); err != nil || got.Level != want || got.Msg != line {
			t.Errorf("%s is logged as %s (%v), want it whole at %s", line, out, err, want)
		}
	}
}

func TestFieldsOfAJSONLine(t *testing.T) {
	const line = `{"_aws":{"Timestamp":9007199254740993},"Count":1,"JOB":2,"id":3,"guest_id":4,"outcome":5,"level":"debug"}`
	const want = `"job":"job","id":"m1","attempt":1,"Count":1,"guest_JOB":2,"_aws":{"Timestamp":9007199254740993},` +
		`"guest_id":4,"guest_guest_id":3,"guest_level":"debug","guest_outcome":5}` + "\n"
	l, out := newLog(1000)
	l.Write(slog.LevelError, []byte(line))
	if got := out.String(); !strings.HasSuffix(got, want) || !strings.Contains(got, `"level":"ERROR"`) {
		t.Errorf("logged %swant an error that ends in %s", got, want)
	}
	l, out = newLog(len(line) + 10)
	l.Write(slog.LevelInfo, []byte(line))
	if got := out.String(); !strings.HasSuffix(got, `"attempt":1}`+"\n") {
		t.Errorf("over the budget, logged %swant a cut line without fields", got)
	}
}

func TestLongJSONLineStaysWhole(t *testing.T) {
	stack := strings.Repeat("x", 20_000)
	l, out := newLog(64 << 10)
	l.Stdout([]byte(`{"stack":"` + stack))
	l.Stdout([]byte("\"}\n"))
	var got struct{ Stack string }
	if err := json.Unmarshal([]byte(out.String()), &got); err != nil || got.Stack != stack {
		t.Errorf("the field has %d bytes (%v), want %d in one record", len(got.Stack), err, len(stack))
	}
}
