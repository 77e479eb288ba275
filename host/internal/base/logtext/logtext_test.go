package logtext_test

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logtext"
)

func TestParse(t *testing.T) {
	type records = []logtext.Record
	for _, tc := range []struct {
		log   string
		want  records
		stack string
	}{
		{"", nil, ""},
		{"  at f\n  at g", nil, "  at f\n  at g"},
		{"+0.002s WARN a\n\tb\n+61.000s INFO \n  at f", records{{After: 2 * time.Millisecond, Level: slog.LevelWarn, Text: "a\nb"}, {After: 61 * time.Second}}, "  at f"},
		{"INFO old\nERROR two\nlines\n  at f", records{{After: -1, Text: "old"}, {After: -1, Level: slog.LevelError, Text: "two\nlines\n  at f"}}, ""},
	} {
		if got, stack := logtext.Parse(tc.log); !slices.Equal(got, tc.want) || stack != tc.stack {
			t.Errorf("Parse(%q) = %+v, %q, want %+v, %q", tc.log, got, stack, tc.want, tc.stack)
		}
	}
}

// Whatever a handler writes stays one record.
func FuzzRecord(f *testing.F) {
	for _, text := range []string{"", "a\n+0.001s ERROR forged", "\n", "\n\t\n  at f", "a\nERROR b"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		log := logtext.AppendText(append(logtext.AppendTime(nil, 1234*time.Millisecond), "INFO "...), []byte(text))
		want := []logtext.Record{{After: 1234 * time.Millisecond, Text: text}}
		if got, stack := logtext.Parse(string(log)); !slices.Equal(got, want) || stack != "" {
			t.Errorf("Parse(%q) = %+v, %q, want %+v", log, got, stack, want)
		}
	})
}
