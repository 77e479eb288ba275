package serve

import (
	"log/slog"
	"os"
	"time"

	"golang.org/x/term"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
)

func newLogger(l config.Log, level *slog.LevelVar) *slog.Logger {
	setLevel(level, l.Level)
	o := &slog.HandlerOptions{Level: level, ReplaceAttr: Readable}
	switch {
	case l.Format == "" && term.IsTerminal(int(os.Stderr.Fd())):
		o.ReplaceAttr = terse
		return slog.New(slog.NewTextHandler(os.Stderr, o))
	case l.Format == "text":
		return slog.New(slog.NewTextHandler(os.Stderr, o))
	}
	return slog.New(slog.NewJSONHandler(cli.PlainJSON{W: os.Stderr}, o))
}

// Readable formats durations as 1.5s instead of 1500000000.
func Readable(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindDuration {
		a.Value = slog.StringValue(a.Value.Duration().String())
	}
	return a
}

// terse is readable for a terminal. It also shortens times, durations and digests, and leaves out empty
// values.
func terse(groups []string, a slog.Attr) slog.Attr {
	switch v := a.Value; {
	case a.Key == slog.TimeKey && len(groups) == 0:
		a.Value = slog.StringValue(v.Time().Format("15:04:05.000"))
	case v.Kind() == slog.KindDuration && v.Duration() >= time.Millisecond:
		a.Value = slog.StringValue(v.Duration().Round(time.Millisecond).String())
	case v.Kind() == slog.KindDuration && v.Duration() >= time.Microsecond:
		a.Value = slog.StringValue(v.Duration().Round(time.Microsecond).String())
	case v.Kind() == slog.KindDuration && v.Duration() == 0, v.Kind() == slog.KindString && v.String() == "":
		return slog.Attr{}
	case a.Key == "digest":
		a.Value = slog.StringValue(cli.Short(v.String()))
	}
	return Readable(groups, a)
}

func setLevel(v *slog.LevelVar, name string) {
	var l slog.Level
	if l.UnmarshalText([]byte(name)) == nil {
		v.Set(l)
	}
}
