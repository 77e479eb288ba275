package resultstore

import (
	"context"
	"time"
)

// copyToStore moves entries from the file to the store, also those from before the host's start. After a failure it tries
// fewer at once, so that a store which is only slow gets them too.
func (s *Store) copyToStore(ctx context.Context) {
	for step := copyStep; ; {
		more, err := s.copySome(ctx, step)
		var wake <-chan struct{}
		var again <-chan time.Time
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			s.warn("could not move results from this host to the store; trying again", err)
			s.noteOutage(err)
			step = max(1, step/16)
			again = time.After(copyEvery)
		case more:
			step = min(2*step, copyStep)
			continue
		default:
			wake = s.wentAway
		}
		select {
		case <-wake:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// copySome moves the oldest entries. Sends and settlements wait while writes are stopped, so copySome stops them while the store
// works only for the last few entries, after a step that has worked. Otherwise a busy host would never empty its file.
func (s *Store) copySome(ctx context.Context, maximum int) (more bool, err error) {
	entries, err := s.owed(ctx, maximum)
	if len(entries) == 0 {
		return false, err
	}
	if err := s.move(ctx, entries); err != nil || len(entries) == maximum {
		return err == nil, err
	}
	defer s.stopWrites()()
	if entries, err = s.o.File.owed(ctx, s.o.Broker, maximum); err == nil && len(entries) > 0 {
		err = s.move(ctx, entries)
	}
	if err == nil {
		entries, err = s.owedLocked(ctx, 1)
	}
	return len(entries) > 0, err
}

// owed returns the oldest entries of the file that belong in the store. New entries go to the file as long as there are any.
func (s *Store) owed(ctx context.Context, maximum int) ([]entry, error) {
	defer s.stopWrites()()
	return s.owedLocked(ctx, maximum)
}

func (s *Store) owedLocked(ctx context.Context, maximum int) ([]entry, error) {
	entries, err := s.o.File.owed(ctx, s.o.Broker, maximum)
	if err != nil {
		return nil, err
	}
	s.away.Store(len(entries) > 0)
	if len(entries) == 0 {
		s.outage.Store(nil)
	}
	return entries, nil
}

func (s *Store) move(ctx context.Context, entries []entry) error {
	if err := s.shared.put(entries, hostWriteTime); err != nil {
		return err
	}
	return s.o.File.remove(ctx, entries)
}
