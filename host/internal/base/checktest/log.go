package checktest

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
)

// Log collects log lines.
type Log struct {
	mu   sync.Mutex
	text strings.Builder
}

// Logger returns a logger that writes lines of all levels to the Log.
func (l *Log) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func (l *Log) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Expect checks that the lines since the last call contain a text. If the text is "", there must be no such line.
func (l *Log) Expect(t *testing.T, text string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	got := l.text.String()
	l.text.Reset()
	if !strings.Contains(got, text) || (text == "" && got != "") {
		t.Errorf("the log has %q, want %q", got, text)
	}
}
