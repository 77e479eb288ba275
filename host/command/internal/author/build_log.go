package author

import (
	"context"
	"log/slog"
	"strings"
	"sync"
)

// leftOutPreparation begins the line with which the runtimes of Python and JavaScript say that a start has skipped a preparation.
const leftOutPreparation = "a preparation is left out"

// buildLog shows warnings, and each preparation that is left out. That costs only speed, so a host logs it as information.
type buildLog struct {
	plainLog
	said *sync.Map // a build may start the module several times
}

func (l buildLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }
func (l buildLog) WithAttrs([]slog.Attr) slog.Handler               { return l }
func (l buildLog) WithGroup(string) slog.Handler                    { return l }

func (l buildLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn {
		if !strings.HasPrefix(r.Message, leftOutPreparation) {
			return nil
		}
		if _, again := l.said.LoadOrStore(r.Message, true); again {
			return nil
		}
	}
	return l.plainLog.Handle(ctx, r)
}
