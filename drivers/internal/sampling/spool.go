package sampling

import (
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/overflow"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

// spoolMemory is the most bytes of bodies that a reading keeps in memory.
const spoolMemory = 64 << 20

// Spool keeps the bodies of one reading's letters in a temporary file, from the one on that no longer fits into
// drivers.QueueOptions.FetchBytes. So a small host reaches as many letters as a large one. The lock of Letters guards it.
type Spool struct {
	room   int
	file   overflow.File
	log    *slog.Logger
	warned bool
}

// Spooled reads a body back from its Spool.
type Spooled func() ([]byte, error)

func newSpool(o drivers.QueueOptions, log *slog.Logger) *Spool {
	return &Spool{room: queues.FetchBytes(o, spoolMemory), file: overflow.File{Dir: o.TempDir}, log: log}
}

// Put returns nil if the caller must keep the body in memory, as it always must for a nil Spool.
func (s *Spool) Put(body []byte) Spooled {
	if s == nil || len(body) == 0 {
		return nil
	}
	if len(body) <= s.room {
		s.room -= len(body)
		return nil
	}
	at, err := s.file.Put(body)
	if err != nil {
		if !s.warned {
			s.log.Warn("could not keep dead letters on the disk while they are read, keeping them in memory", slog.Any("error", err))
		}
		s.warned = true
		return nil
	}
	return func() ([]byte, error) { return s.file.Read(at) }
}

func (s *Spool) close() {
	if s == nil {
		return
	}
	if err := s.file.Close(); err != nil {
		s.log.Warn("could not remove a temporary file", slog.Any("error", err))
	}
}

// InParts calls f with all letters and their bodies, as many at a time as fit into a page. It leaves out the letters whose
// bodies cannot be read, and returns the last error of a body or of f.
func InParts[L Letter[L]](o drivers.QueueOptions, ls []L, f func([]L) error) (failed error) {
	for len(ls) > 0 {
		var part []L
		for room := queues.DeadPageBytes(o); room > 0 && len(ls) > 0; ls = ls[1:] {
			l, err := ls[0].Whole()
			if err != nil {
				failed = err
				continue
			}
			part = append(part, l)
			room -= l.Contents().Size()
		}
		if err := f(part); err != nil {
			failed = err
		}
	}
	return failed
}
