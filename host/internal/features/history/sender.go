package history

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const (
	sendEvery = time.Second
	// idleEvery is how often a host without new runs tells the database that it lives, and looks for a restore.
	idleEvery = 5 * time.Second
	// handOverTime is how long a stopping host tries to hand over its last runs.
	handOverTime = 15 * time.Second
	// maxLag is how far the history may be behind without an error, before that is a problem.
	maxLag    = time.Minute
	tidyEvery = 10 * time.Minute
	// maxUntidy is how long old runs may resist their deletion before that is a problem. A search holds them for as long.
	maxUntidy = 30 * time.Second
)

// sender copies the runs of a ledger to the database. It only reads the ledger's file, so no message ever waits for it.
type sender struct {
	store *pghistory.Store
	log   *slog.Logger

	// Only send uses these. The database has all runs of the ledger with the id ledger, up to the end of the segment done.
	ledger string
	done   ledger.Segment
	handed time.Time // when the last of these runs has ended
	told   time.Time // when the database has confirmed that

	adding sync.Mutex // is held while runs are on their way from the ledger to the database

	mu       sync.Mutex
	complete time.Time // when the database has last had all runs
	// failure and untidy are the errors of the last send and the last deletion.
	failure, untidy error
	untidySince     time.Time // since when each deletion has failed
}

func newSender(store *pghistory.Store, log *slog.Logger) *sender {
	return &sender{store: store, log: log, complete: time.Now()}
}

func (s *sender) run(ctx context.Context, l *ledger.Ledger) {
	for again := true; again; again = clock.Sleep(ctx, sendEvery) {
		began := time.Now()
		if err := s.send(ctx, l); ctx.Err() == nil {
			s.note(began, err)
		}
	}
}

func (s *sender) note(began time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil && s.failure == nil:
		s.log.Warn("the history takes no runs; they wait in the ledger", logkey.Error, err)
	case err == nil && s.failure != nil:
		s.log.Info("the history has caught up")
		if !pghistory.Blocked(s.untidy) { // the deletion may have failed for the same reason
			s.untidySince = time.Now()
		}
	}
	if s.failure = err; err == nil {
		s.complete = began
	}
}

// send returns when the database has all runs that the ledger's file had at the call.
func (s *sender) send(ctx context.Context, l *ledger.Ledger) error {
	about, segments, err := l.Segments(ctx, s.done.N)
	switch {
	case err != nil:
		return err
	case about.ID != s.ledger: // this is the first call, or a damaged file was replaced
		return s.startOver(ctx, l, about.ID)
	case s.has(segments) && time.Since(s.told) < idleEvery:
		return nil
	}
	for _, segment := range segments {
		if err := s.sendSegment(ctx, l, segment); err != nil {
			return err
		}
	}
	before, err := s.store.Handed(ctx, about.ID, about.Last)
	switch {
	case err != nil:
		return err
	case before.Before(s.handed):
		s.log.Warn("the history has gone back to an earlier state; this host sends again what its ledger has")
		return s.startOver(ctx, l, about.ID)
	}
	s.handed, s.told = about.Last, time.Now()
	return nil
}

func (s *sender) startOver(ctx context.Context, l *ledger.Ledger, id string) error {
	s.ledger, s.done, s.handed, s.told = id, ledger.Segment{}, time.Time{}, time.Time{}
	return s.send(ctx, l)
}

// has reports whether the database has confirmed the last of these segments.
func (s *sender) has(segments []ledger.Segment) bool {
	return len(segments) == 0 || segments[len(segments)-1] == s.done
}

func (s *sender) sendSegment(ctx context.Context, l *ledger.Ledger, segment ledger.Segment) error {
	export := func(after, high ledger.Position) (ledger.Exported, error) {
		e, err := l.Export(ctx, after, high)
		if err == nil && e.Skipped { // before the commit, or a crash could hide the loss
			err = s.noteLoss(ctx, l)
		}
		return e, err
	}
	for more := segment != s.done; more; {
		s.adding.Lock()
		at, err := s.store.Add(ctx, s.ledger, segment, export)
		s.adding.Unlock()
		if err != nil {
			return err
		}
		more = at.Run < segment.High.Run || at.Block < segment.High.Block
	}
	s.done = segment
	return nil
}

// noteLoss records that the ledger has deleted runs before the database had them.
func (s *sender) noteLoss(ctx context.Context, l *ledger.Ledger) error {
	about, err := l.Describe(ctx)
	if err != nil {
		return err
	}
	known, err := s.store.Ledgers(ctx)
	if err != nil {
		return err
	}
	gap := ledger.Gap{Kind: ledger.Unexported, From: clock.Later(about.First, known[about.ID].Handed), Until: about.Deleted}
	if gap.Until.Before(gap.From) { // a block was damaged, or an older host has deleted the runs
		gap.Until = about.Last
	}
	s.log.Warn("the history lacks runs that the ledger has deleted already", "from", gap.From, "until", gap.Until)
	return l.NoteGap(ctx, gap)
}

// handOver sends the last runs of a stopping host, and reports whether the database has them all.
func (s *sender) handOver(ctx context.Context, l *ledger.Ledger) bool {
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	var last error
	for again := true; again; again = clock.Sleep(ctx, sendEvery/2) {
		about, segments, err := l.Segments(ctx, s.done.N)
		if err == nil && s.has(segments) && s.handed.Equal(about.Last) {
			return true
		}
		if err = s.send(ctx, l); err == nil {
			return true
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
	}
	s.log.Error("the history lacks the last runs of this host; the next host with this ledger will send them", logkey.Error, last)
	return false
}

// tidy deletes old runs. It does not depend on send, which fails while the database is full or read-only.
func (s *sender) tidy(ctx context.Context) {
	for wait := time.Duration(0); clock.Sleep(ctx, wait); {
		err := s.store.Tidy(ctx)
		if wait = tidyEvery; err != nil {
			wait = idleEvery
		}
		s.noteTidy(err)
	}
}

func (s *sender) noteTidy(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.untidy == nil {
		s.untidySince = time.Now()
	}
	s.untidy = err
}

func (s *sender) lag() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.complete)
}

func (s *sender) problems(map[string]error) (all []problems.Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	add := func(text string, since time.Time) {
		all = append(all, problems.New(problems.History, "", "", text, since))
	}
	switch {
	case s.failure != nil:
		add(fmt.Sprintf("the history takes no runs, so they wait in the ledger: %v", s.failure), s.complete)
	case time.Since(s.complete) > maxLag:
		add("the history is more than a minute behind, so runs wait in the ledger", s.complete)
	}
	lasts := time.Since(s.untidySince) > maxUntidy && (s.failure == nil || pghistory.Blocked(s.untidy))
	if s.untidy != nil && (lasts || !pghistory.Passing(s.untidy)) {
		add(fmt.Sprintf("the history cannot delete its old runs: %v", s.untidy), s.untidySince)
	}
	return all
}
