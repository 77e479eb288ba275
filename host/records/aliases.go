// Package records is kept only for compatibility. Package host/internal/config/records documents its names.
package records

import (
	"iter"
	"log/slog"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

type (
	Replayer   = records.Replayer
	Change     = records.Change
	Run        = records.Run
	Store      = records.Store
	Transcript = records.Transcript
	Exchange   = records.Exchange
)

const MaxTranscripts = records.MaxTranscripts

func Compare(recorded, now *engine.Record) (changes []Change) { return records.Compare(recorded, now) }

func CallText(c *engine.OutsideCall) string { return records.CallText(c) }

func AnswerText(a *engine.Answer) string { return records.AnswerText(a) }

func Read(dir, job string) iter.Seq2[*Run, error] { return records.Read(dir, job) }

func Find(dir, job, id string) (*Run, error) { return records.Find(dir, job, id) }

func Count(dir, job string) (n int) { return records.Count(dir, job) }

func Redactor(names []string, payload []byte, headers map[string][]string) func([]byte) []byte {
	return records.Redactor(names, payload, headers)
}

func ForSample(r engine.Record, h config.Handler, names []string) engine.Record {
	return records.ForSample(r, h, names)
}

func Dir(c *config.Config) string { return records.Dir(c) }

func Open(dir string, handler func(job string) config.Handler, log *slog.Logger) *Store {
	return records.Open(records.Options{Dir: dir, Handler: handler, Logger: log})
}

func Transcribe(r engine.Record, h config.Handler) Transcript { return records.Transcribe(r, h) }

func Incidental(c *engine.OutsideCall) bool { return records.Incidental(c) }

func ReadableAnswer(c *engine.OutsideCall) string { return records.ReadableAnswer(c) }

func Transcripts(dir, id string, h config.Handler) (all []Transcript, err error) {
	return records.Transcripts(dir, id, h)
}

func TranscriptsIn(dir, queue, id string, h config.Handler) (all []Transcript, err error) {
	return records.TranscriptsIn(dir, queue, id, h)
}
