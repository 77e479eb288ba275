package engine

import (
	"log/slog"

	"github.com/guesthand/guesthand/host/engine/internal/guestlog"
)

// log writes a line of a run, and keeps it for the case that the run fails.
func (c *Call) log(level slog.Level, text []byte, attrs ...slog.Attr) {
	c.run.log.Write(level, text, attrs...)
}

// shown returns a text of the guest as it may leave the run: without secrets, and of at most limit bytes.
func (c *Call) shown(text []byte, limit int) string {
	return cutText(c.run.m.scrub.Head(text, limit), limit)
}

// scrubTexts takes the secrets out of a failed run's texts. The host wrote parts of them, and may have quoted the guest.
// Logs, dead letters, the ledger, traces, events and replies all get their texts from here.
func (m *Module) scrubTexts(r *Result) {
	for _, text := range []*string{&r.End.Text, &r.End.Outcome.Text, &r.Log} {
		*text = m.scrub.String(*text)
	}
}

// logSource is a Call as its log sees it. It is another type so that Call gets no exported method.
type logSource Call

// Describe implements guestlog.Source.
func (s *logSource) Describe() guestlog.Run {
	c := (*Call)(s)
	return guestlog.Run{
		Logger: c.logger(), Job: c.job(), ID: c.ID, Attempt: c.Tally.Attempt(), Silent: c.run.tape.Silent(),
	}
}

// slogLevel converts the level of log_write, which uses slog's numbers, to one of slog's four levels.
func slogLevel(level int32) slog.Level {
	switch {
	case level < int32(slog.LevelInfo):
		return slog.LevelDebug
	case level < int32(slog.LevelWarn):
		return slog.LevelInfo
	case level < int32(slog.LevelError):
		return slog.LevelWarn
	}
	return slog.LevelError
}
