package host

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
)

// Selection names dead letters of a queue. It has either Entries or any of the filters. With neither, it selects all.
type Selection struct {
	Queue   string   `json:"queue"`
	Entries []string `json:"entries,omitempty"`
	Cause   string   `json:"cause,omitempty"` // the id of their cause
	// Customer selects only the letters of one customer. It needs the configuration's key customer.
	Customer string `json:"customer,omitempty"`
	After    string `json:"after,omitempty"` // only letters after this entry
	Limit    int    `json:"limit,omitempty"` // at most this many, the oldest first; 0: all
	// Before selects only letters that died before this time.
	Before time.Time `json:"before,omitzero"`
	// FromStart makes a replay forget the journals of durable handlers, so that they repeat all their calls.
	FromStart bool `json:"from_start,omitempty"`
}

// Verb says what a batch does with dead letters.
type Verb string

// The verbs.
const (
	Replay Verb = "replay"
	Drop   Verb = "drop"
)

// BatchState says how far a batch is.
type BatchState string

// The states of a batch.
const (
	BatchWaits   BatchState = "waiting" // it has not begun, so that it can be undone
	BatchRuns    BatchState = "running"
	BatchEnded   BatchState = "ended"
	BatchStopped BatchState = "stopped" // by a person, by an error, or because the host stopped
)

// Batch is a replay or drop of many dead letters. The host carries it out by itself, also if the client goes away. A
// letter that arrives later does not belong to it.
type Batch struct {
	ID     string     `json:"id"`
	Worker string     `json:"worker"` // the host that carries it out
	Verb   Verb       `json:"verb"`
	Queue  string     `json:"queue"`
	Cause  string     `json:"cause"`
	Job    string     `json:"job"`  // of the cause
	Text   string     `json:"text"` // of the cause
	State  BatchState `json:"state"`
	Begins time.Time  `json:"begins"`
	Total  int        `json:"total"`
	Done   int        `json:"done"`    // replayed or dropped so far, including letters that were already gone
	First  string     `json:"message"` // the id of the first message
	Error  string     `json:"error"`   // why it stopped
	// These are what became of the replayed messages, on all hosts. Left are not known to have ended.
	Succeeded int `json:"succeeded"`
	Died      int `json:"died"` // again
	Other     int `json:"other"`
	Left      int `json:"left"`
}

// maxBatches is how many batches a host remembers.
const maxBatches = 20

// batches are the batches of a host. The zero value is ready to use.
type batches struct {
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool
	all    []*batch  // oldest first
	active time.Time // when a batch last made progress or was looked at
}

type batch struct {
	Batch
	letters []chosenLetter
	origins []ledger.Origin // of the causes that it replays
	stop    context.CancelFunc
	left    map[replayKey]int // how many of its replayed messages have not ended; ids may repeat
	// downloads counts the calls of BatchLetters in progress. The lock of batches guards it.
	downloads int
}

// chosenLetter is a dead letter without its content.
type chosenLetter struct {
	entry  string
	replay replayKey // of its next replay
}

// StartBatch implements Service.
func (o *Operations) StartBatch(ctx context.Context, verb Verb, s Selection, wait time.Duration) (Batch, error) {
	if verb != Replay && verb != Drop {
		return Batch{}, fmt.Errorf("%w: %q is not a verb; there are replay and drop", drivers.ErrInvalid, verb)
	}
	if s.Limit < 0 || s.Entries != nil && len(s.Entries) == 0 {
		return Batch{}, fmt.Errorf("%w: limit is negative or entries is empty; leave them out to select all", drivers.ErrInvalid)
	}
	if s.Entries != nil && (s.Cause != "" || s.Customer != "" || s.After != "" || s.Limit != 0 || !s.Before.IsZero()) {
		return Batch{}, fmt.Errorf("%w: entries cannot be combined with cause, customer, after, before or limit", drivers.ErrInvalid)
	}
	d, err := o.Dead(ctx, s.Queue)
	if err != nil {
		return Batch{}, err
	}
	b := &batch{Batch: Batch{ID: strings.ToLower(rand.Text()[:10]), Worker: o.brokers.options.Worker, Verb: verb,
		Queue: s.Queue, Cause: s.Cause, State: BatchWaits}, left: map[replayKey]int{}}
	if err := o.choose(ctx, d, b, s); err != nil {
		return Batch{}, err
	}
	if s.FromStart {
		store, err := o.journal(s.Queue)
		if err != nil {
			return Batch{}, err
		}
		d = fromStart{d, s.Queue, store}
	}
	if len(b.letters) == 0 {
		return Batch{}, fmt.Errorf("queue %s has no such dead letters: %w", s.Queue, drivers.ErrNotFound)
	}
	b.Begins, b.Total = time.Now().Add(wait).UTC(), len(b.letters)
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	b.stop = stop
	started, err := o.batches.start(b, func() {
		defer stop()
		o.keepOrigins(b.origins)
		o.carryOut(running, d, b)
		o.shareOrigins(running, b.origins)
	})
	if err != nil {
		stop()
	}
	return started, err
}

// choose adds the selected dead letters to a batch, without their content.
func (o *Operations) choose(ctx context.Context, d drivers.DeadLetters, b *batch, s Selection) error {
	add := func(l drivers.DeadLetter) {
		b.First = cmp.Or(b.First, l.ID)
		b.letters = append(b.letters, chosenLetter{l.Entry, keyOfReplay(s.Queue, l.ID, l.Replays+1)})
	}
	for _, entry := range s.Entries {
		letters, err := getEntry(ctx, d, entry)
		if err != nil {
			return err
		}
		for _, l := range letters {
			add(l)
		}
	}
	if len(s.Entries) > 0 {
		return nil
	}
	groups := o.newGroups()
	err := ReadDead(ctx, d, s.After, func(l drivers.DeadLetter) bool {
		if s.Cause != "" && causes.Of(l) != s.Cause || !s.Before.IsZero() && !l.Died.Before(s.Before) {
			return true
		}
		groups.Add(l)
		if s.Customer == "" || groups.Customer != nil && groups.Customer(l) == s.Customer {
			add(l)
		}
		return s.Limit == 0 || len(b.letters) < s.Limit
	})
	if err != nil {
		return err
	}
	list := groups.List()
	if s.Cause != "" && len(list) > 0 {
		b.Job, b.Text = list[0].Job, list[0].Text
	}
	if b.Verb != Replay {
		return nil
	}
	err = o.addOrigins(ctx, list)
	for _, c := range list[:min(len(list), overviewCauses)] {
		if c.ID != "" {
			b.origins = append(b.origins, ledger.Origin{Cause: c.ID, Began: c.First, Digest: c.Digest, Replayed: time.Now()})
		}
	}
	return err
}

// getEntry returns the dead letter with this entry, or none. Unlike GetDead, it does not take the entry for an id.
func getEntry(ctx context.Context, d drivers.DeadLetters, entry string) ([]drivers.DeadLetter, error) {
	letters, err := d.GetDead(ctx, entry)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return nil, err
	}
	return slices.DeleteFunc(letters, func(l drivers.DeadLetter) bool { return l.Entry != entry }), nil
}

// keepOrigins records when causes began, because a replay gives their dead letters new times.
func (o *Operations) keepOrigins(origins []ledger.Origin) {
	for _, origin := range origins {
		o.ledger.Replayed(origin)
	}
}

// shareOrigins lets the other hosts keep the origins too.
func (o *Operations) shareOrigins(ctx context.Context, origins []ledger.Origin) {
	if len(origins) == 0 || o.worker == nil {
		return
	}
	if _, errs := o.ask(ctx, question{Origins: origins}); errs != nil {
		o.worker.Logger.Debug("could not tell other hosts when causes began", logkey.Error, errors.Join(errs...))
	}
}

// addOrigins sets when causes really began, if their dead letters were replayed since.
func (o *Operations) addOrigins(ctx context.Context, list []causes.Cause) error {
	// The last replay's origins may not be written yet. A ledger that cannot write can still be read.
	if err := o.ledger.Flush(ctx); err != nil && ctx.Err() != nil {
		return err
	}
	origins, err := o.ledger.Origins(ctx)
	for i := range list {
		addOrigin(&list[i], origins)
	}
	return err
}

// addOrigin does nothing if all letters are from new messages since the replay: then the cause has come back.
func addOrigin(c *causes.Cause, origins map[string]ledger.Origin) {
	was, ok := origins[c.ID]
	if ok && was.Began.Before(c.First) && (c.Replayed || c.First.Before(was.Replayed)) {
		c.First, c.Digest = was.Began, was.Digest
	}
}

// Batches implements Service.
func (o *Operations) Batches(ctx context.Context) ([]Batch, error) {
	others, err := gather[Batch](ctx, o, question{Batches: true})
	return newestFirst(append(o.batches.list(), others.Items...)), err
}

func newestFirst(all []Batch) []Batch {
	slices.SortStableFunc(all, func(a, b Batch) int { return b.Begins.Compare(a.Begins) })
	return all
}

// BatchLetters calls f for each dead letter of a batch that is still there. The batch does not begin meanwhile, and
// an error stops it, so that no letter is dropped that someone wanted to save.
func (o *Operations) BatchLetters(ctx context.Context, id string, f func(drivers.DeadLetter) error) (err error) {
	b := o.batches.find(id)
	if b == nil {
		return fmt.Errorf("batch %s: %w", id, drivers.ErrNotFound)
	}
	if err := o.batches.beginDownload(b); err != nil {
		return err
	}
	defer func() { o.batches.endDownload(b, err) }()
	d, err := o.Dead(ctx, b.Queue)
	if err != nil {
		return err
	}
	for _, l := range b.letters {
		letters, err := getEntry(ctx, d, l.entry)
		if err != nil {
			return err
		}
		for _, l := range letters {
			if err := f(l); err != nil {
				return err
			}
		}
	}
	return nil
}

// StopBatch implements Service.
func (o *Operations) StopBatch(ctx context.Context, id string) error {
	if o.batches.stop(id) {
		return nil
	}
	found, err := gather[bool](ctx, o, question{StopBatch: id})
	switch {
	case err != nil || slices.Contains(found.Items, true):
		return err
	case len(found.Silent) > 0:
		return fmt.Errorf("batch %s may not have stopped: no answer from %s", id, strings.Join(found.Silent, ", "))
	}
	return fmt.Errorf("batch %s: %w", id, drivers.ErrNotFound)
}

// stop stops a batch, and reports whether this host has it.
func (s *batches) stop(id string) bool {
	b := s.find(id)
	if b != nil {
		b.stop()
	}
	return b != nil
}

// find returns a batch, or nil. Its id, queue, letters and stop never change.
func (s *batches) find(id string) *batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.all {
		if b.ID == id {
			return b
		}
	}
	return nil
}

// batchWorkers is how many dead letters of a batch are changed at the same time.
const batchWorkers = 4

// changeBudget is how long the broker may take to replay or drop one letter.
const changeBudget = 20 * time.Second

// carryOut waits until the batch begins, and then changes its letters until ctx ends or one cannot be changed.
func (o *Operations) carryOut(ctx context.Context, d drivers.DeadLetters, b *batch) {
	if begun, err := o.batches.awaitBegin(ctx, b); !begun {
		o.batches.end(b, err)
		return
	}
	change := d.DropDead
	if b.Verb == Replay {
		change = d.ReplayDead
	}
	changing, ctx := errgroup.WithContext(ctx)
	changing.SetLimit(batchWorkers)
	for _, l := range b.letters {
		if ctx.Err() != nil {
			break
		}
		changing.Go(func() error {
			if b.Verb == Replay && o.worker != nil {
				o.batches.expect(b, l.replay) // first, because the message may end before change returns
			}
			// If a stop cut a replay short, the message might be sent and its letter stay.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeBudget)
			defer cancel()
			return o.batches.changed(b, l.replay, change(ctx, l.entry))
		})
	}
	o.batches.end(b, changing.Wait())
}

// start adds a batch and calls run in a goroutine. It forgets the oldest one that has ended.
func (s *batches) start(b *batch, run func()) (Batch, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return Batch{}, drivers.ErrClosed
	}
	if len(s.all) == maxBatches {
		old := slices.IndexFunc(s.all, func(b *batch) bool { return b.State == BatchEnded || b.State == BatchStopped })
		if old < 0 {
			return Batch{}, fmt.Errorf("%w: %d batches are running already", drivers.ErrInvalid, maxBatches)
		}
		s.all = slices.Delete(s.all, old, old+1)
	}
	s.all = append(s.all, b)
	s.running.Go(run) // under the lock, so that close waits for it
	return b.Batch, nil
}

// A batch waits at most downloadBudget for downloads of its letters, and checks them every downloadTick.
const (
	downloadBudget = 5 * time.Minute
	downloadTick   = 100 * time.Millisecond
)

// awaitBegin waits for the batch's time and for downloads, and reports whether the batch has begun.
func (s *batches) awaitBegin(ctx context.Context, b *batch) (bool, error) {
	for wait := time.Until(b.Begins); ; wait = downloadTick {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return false, nil
		}
		if s.begin(b) {
			return true, nil
		}
		if time.Since(b.Begins) > downloadBudget {
			return false, errors.New("saving the letters took too long")
		}
	}
}

// begin marks a batch as running. It returns false during a download.
func (s *batches) begin(b *batch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.downloads > 0 {
		return false
	}
	b.State = BatchRuns
	return true
}

func (s *batches) beginDownload(b *batch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.State == BatchRuns || b.Done > 0 {
		return fmt.Errorf("%w: the %s has begun, so it is too late to save its letters", drivers.ErrInvalid, b.Verb)
	}
	b.downloads++
	return nil
}

func (s *batches) endDownload(b *batch, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b.downloads--
	if err != nil && b.State == BatchWaits {
		b.Error = "could not save the letters: " + err.Error()
		b.stop()
	}
}

// expect makes a batch wait for the end of a message.
func (s *batches) expect(b *batch, key replayKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b.left[key]++
	b.Left++
	s.active = time.Now()
}

// remove stops waiting for the end of a message, and reports whether the batch did. The caller holds the lock.
func (b *batch) remove(key replayKey) bool {
	if b.left[key] == 0 {
		return false
	}
	b.Left--
	b.left[key]--
	if b.left[key] == 0 {
		delete(b.left, key)
	}
	return true
}

// changed takes the result of replaying or dropping a letter. It returns the error, unless the letter was gone already.
func (s *batches) changed(b *batch, key replayKey, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		b.remove(key)
		if !errors.Is(err, drivers.ErrNotFound) {
			return err
		}
	}
	b.Done++
	return nil
}

func (s *batches) end(b *batch, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.State == BatchWaits { // undone; with its planned time, it would be listed as newer than later batches
		b.Begins = time.Now().UTC()
	}
	b.State = BatchEnded
	if b.Done == b.Total {
		return
	}
	b.State = BatchStopped
	if err != nil {
		b.Error = err.Error()
	}
}

// ended counts how replayed messages ended.
func (s *batches) ended(ends ...replayEnd) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, end := range ends {
		i := slices.IndexFunc(s.all, func(b *batch) bool { return b.remove(end.Key) })
		switch {
		case i < 0:
			continue
		case end.Died:
			s.all[i].Died++
		case end.Succeeded:
			s.all[i].Succeeded++
		default:
			s.all[i].Other++
		}
		s.active = time.Now()
	}
}

// awaited reports whether it is worth asking other hosts for results. Some never come, for example if a host died.
func (s *batches) awaited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.active) < time.Minute && slices.ContainsFunc(s.all, func(b *batch) bool { return b.Left > 0 })
}

// list returns the batches, newest first.
func (s *batches) list() []Batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active = time.Now()
	all := make([]Batch, len(s.all))
	for i, b := range s.all {
		all[len(all)-1-i] = b.Batch
	}
	return all
}

// close stops all batches and waits for them.
func (s *batches) close() {
	s.mu.Lock()
	s.closed = true
	for _, b := range s.all {
		b.stop()
	}
	s.mu.Unlock()
	s.running.Wait()
}
