package journal

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journalcrypt"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// Store has the journals at one broker. Its methods may be called concurrently.
type Store struct {
	bucket  drivers.Bucket
	keys    journalcrypt.Keys
	log     *slog.Logger
	working sync.WaitGroup
	slots   chan struct{} // holds one for each journal that is being deleted
	stuck   atomic.Bool   // no slot became free within slotWait, and no journal was released since
}

// BucketName is the name of the bucket with the journals.
const BucketName = "guesthand.journals"

// New returns the store of a bucket. All hosts that share the bucket need the same secret.
func New(b drivers.Bucket, secret []byte, log *slog.Logger) *Store {
	keys := journalcrypt.Keys{secret}
	if withKeys, ok := b.(*journalcrypt.Bucket); ok {
		keys = append(keys, withKeys.Old...)
	}
	return &Store{bucket: b, keys: keys, log: log, slots: make(chan struct{}, 32)}
}

// Close waits for what is still being stored or deleted.
func (s *Store) Close() { s.working.Wait() }

// Origin returns the origin that a module has on all hosts with the same secret.
func Origin(secret []byte, digest string) *engine.Origin {
	return tape.DurableOrigin(journalcrypt.Seed(secret, digest))
}

// Message is a delivery that is about to run.
type Message struct {
	Queue string
	*drivers.Delivery
	Digest      string        // of the module
	Timeout     time.Duration // of the run
	MaxAttempts int
	Reseeded    bool              // see engine.Module.Reseeds
	Secrets     map[string]string // of the handler; a journal keeps only whether they have changed
	Held        func() bool       // reports whether this host still has the message
	Keep        time.Duration     // how long to keep the journal
	Max         int64             // its largest size, bytes
	Mark        string            // see engine.Input
	// Inbox is true if the handler's database takes all copies of the message for one. Those of a millisecond then share a journal.
	Inbox bool
}

// BadError is a journal that cannot be used. The message must not run, because it would start from the beginning.
type BadError struct{ Reason string }

func (e *BadError) Error() string { return "its journal cannot be used: " + e.Reason }

// remedied is a BadError whose journal is whole. A replay can go on with it, once an operator has removed the cause.
type remedied struct {
	*BadError
	remedy string
}

func (r remedied) Unwrap() error { return r.BadError }

// otherKey is a journal with a part that none of the store's keys can read.
type otherKey struct {
	remedied
	row *row
}

func (e *otherKey) Unwrap() []error { return []error{e.remedied, tape.ErrOtherKey} }

// keepForeign keeps a journal for as long as its message waits for a host with the right key.
func (s *Store) keepForeign(ctx context.Context, m *Message, r *row) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var err error
	for n := 0; err == nil; n++ {
		err = r.Expire(ctx, s.bucket, n, m.Keep)
	}
	if !errors.Is(err, drivers.ErrNotFound) { // the message comes back soon
		s.log.Debug("could not extend a journal that has another key", logkey.ID, m.ID, logkey.Error, err)
	}
}

// Remedy says what an operator can do for a message that died of a *BadError.
func Remedy(err error) string {
	var r remedied
	if errors.As(err, &r) {
		return r.remedy + ", then replay the message: it goes on where it was"
	}
	return "only a replay with --from-start can run it, and that repeats every request that it has made"
}

// Open returns the journal for the next run of a message. The error is a *BadError or temporary. A journal of a newer
// format counts as temporary, because another host may be able to read it.
func (s *Store) Open(ctx context.Context, m *Message) (*Journal, error) {
	now := time.Now()
	run := &engine.RunStart{Digest: m.Digest, At: now.UnixNano(), Deadline: now.Add(m.Timeout).UnixNano(), Tally: m.Carry.Tally,
		MaxAttempts: m.MaxAttempts, Owner: m.owner()}
	run.Secrets, run.SecretNames = journalcrypt.Fingerprints(s.keys[0], m.Secrets)
	j := &Journal{store: s, m: m, began: now, busy: make(chan struct{}, 1), steps: []engine.Step{{Run: run}}}
	if m.first() {
		j.begin(run)
		return j, nil
	}
	steps, err := j.find(ctx)
	if foreign, ok := errors.AsType[*otherKey](err); ok {
		s.keepForeign(ctx, m, foreign.row)
	}
	if err != nil {
		return nil, err
	}
	now = time.Now() // reading does not count as the run's time
	run.At, run.Deadline = now.UnixNano(), now.Add(m.Timeout).UnixNano()
	if len(steps) == 0 {
		j.begin(run)
		return j, nil
	}
	if j.past, err = pastOf(append(steps, engine.Step{Run: run})); err != nil {
		return nil, err
	}
	if first := j.past[0].Run; first == j.outdated || hasNewState(m, first) {
		j.begin(run)
	}
	j.used, j.began = true, time.Unix(0, steps[0].Run.At)
	j.stood, j.unsure = commits(steps)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := j.goOn(ctx, steps, run); err != nil {
		return nil, err
	}
	err = j.Sync(ctx) // from now on, an earlier run that is still at work cannot go on
	if errors.Is(err, engine.ErrJournalFull) {
		return nil, m.tooLarge()
	}
	return j, err
}

// begin makes a run start from the beginning.
func (j *Journal) begin(run *engine.RunStart) {
	run.Seed, run.State, run.EnqueuedAt = make([]byte, 32), j.m.Carry.State, j.m.EnqueuedAt
	rand.Read(run.Seed) // never fails
	run.Reseeded, run.Mark = j.m.Reseeded, j.m.Mark
	j.past = []engine.Step{{Run: run}}
}

// hasNewState reports whether the handler has stored another state since the first run. The state then says where the
// handler was. It does not count that the replay of a dead letter clears the state.
func hasNewState(m *Message, first *engine.RunStart) bool {
	cleared := len(m.Carry.State) == 0 && m.Carry.Prior > first.Tally.Prior
	return !cleared && !bytes.Equal(first.State, m.Carry.State)
}

func (m *Message) tooLarge() error {
	return remedied{&BadError{fmt.Sprintf("it is over %d bytes (durable.max)", m.Max)}, "raise that limit"}
}

// find reads the journal. The journal of a replayed dead letter still has its old name.
func (j *Journal) find(ctx context.Context) ([]engine.Step, error) {
	r, err := j.store.findOwn(ctx, j.m)
	if err != nil {
		return nil, err
	}
	if len(r.steps) == 0 && j.m.Carry.Prior > 0 {
		buried, err := j.store.findBuried(ctx, j.m)
		if err != nil {
			return nil, err
		}
		if buried.row != nil {
			r = buried
		}
	}
	j.named.Store(r.row)
	j.stored, j.size, j.outdated = r.parts, r.size, r.outdated
	return r.steps, nil
}

// get reads a value. Each has its own time limit, or a long journal could never be read from a slow store.
func (s *Store) get(ctx context.Context, key []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return s.bucket.Get(ctx, key)
}

// part reads a part. The error is drivers.ErrNotFound at the end of the journal, and a *BadError at a gap.
func (s *Store) part(ctx context.Context, row *row, n int) ([]byte, error) {
	part, err := s.get(ctx, row.Key(n))
	if !errors.Is(err, drivers.ErrNotFound) {
		return part, err
	}
	if _, err := s.get(ctx, row.Key(n+1)); err != nil {
		return nil, err
	}
	part, err = s.get(ctx, row.Key(n)) // an earlier run may have stored both just now
	if errors.Is(err, drivers.ErrNotFound) {
		return nil, &BadError{fmt.Sprintf("part %d is missing", n)}
	}
	return part, err
}

// load reads all parts of a row. The error is errOthers if is(owner) is false. The result always has the row.
func (s *Store) load(ctx context.Context, m *Message, name string, is func(*tape.Owner) bool) (reading, error) {
	r := reading{row: s.keys.Row(name)}
	var text []byte
	var owner *tape.Owner
	for ; ; r.parts++ {
		part, err := s.part(ctx, r.row, r.parts)
		if errors.Is(err, drivers.ErrNotFound) {
			return r, nil
		}
		if err != nil {
			return r, err
		}
		piece, err := r.open(part, m)
		if err != nil {
			return r, err
		}
		if piece.First { // a run that was cut off may have left some pieces
			text = nil
		}
		if text = append(text, piece.Text...); piece.Last {
			var more []engine.Step
			if err := json.Unmarshal(text, &more); err != nil {
				return r, &BadError{fmt.Sprintf("part %d: %v", r.parts, err)}
			}
			if owner = cmp.Or(owner, ownerIn(more)); owner != nil && !is(owner) {
				return r, errOthers
			}
			if part[0] == 1 {
				r.outdated = cmp.Or(from1(more, m), r.outdated)
			}
			s.dropUsualOrigins(more)
			r.steps = append(r.steps, more...)
		}
		if r.size += int64(len(part)); r.size > m.Max {
			return r, m.tooLarge()
		}
	}
}

// dropUsualOrigins clears each origin that equals the one from the current key, as it does when an operator has changed the key and
// changed it back. The message can then use the loaded module, instead of starting a second copy.
func (s *Store) dropUsualOrigins(steps []engine.Step) {
	for _, step := range steps {
		if run := step.Run; run != nil && run.Origin != nil && bytes.Equal(run.Origin, journalcrypt.Seed(s.keys[0], run.Digest)) {
			run.Origin = nil
		}
	}
}

// open decrypts the next part. The error is a *BadError, unless the part has a newer format.
func (r *reading) open(part []byte, m *Message) (journalcrypt.Piece, error) {
	piece, err := r.row.Open(r.parts, part)
	switch {
	case errors.Is(err, tape.ErrOtherKey):
		err = &otherKey{remedied{&BadError{err.Error()}, "put the earlier key back and restart the host"}, r.row}
	case err != nil && !isNewer(err):
		err = &BadError{err.Error()}
	}
	return r.row.Translate(piece, m.Secrets), err
}
