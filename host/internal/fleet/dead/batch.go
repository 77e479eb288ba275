package dead

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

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
	BatchWaits   BatchState = "waiting" // the batch has not begun, so it can still be undone
	BatchRuns    BatchState = "running"
	BatchEnded   BatchState = "ended"
	BatchStopped BatchState = "stopped" // stopped by a person, by an error, or because the host stopped
)

// Batch is a replay or a drop of many dead letters. The host carries out the batch in the background, even if the
// client disconnects. A letter that arrives after the batch was created does not belong to the batch.
type Batch struct {
	ID     string     `json:"id"`
	Worker string     `json:"worker"`          // the host that carries it out
	Token  string     `json:"token,omitempty"` // the token that has started it, if that lacks the whole queue
	Verb   Verb       `json:"verb"`
	Queue  string     `json:"queue"`
	Cause  string     `json:"cause"`
	Job    string     `json:"job"`  // the selected job, or that of the selected cause
	Text   string     `json:"text"` // the text of the selected cause
	State  BatchState `json:"state"`
	Begins time.Time  `json:"begins"`
	Total  int        `json:"total"`
	Done   int        `json:"done"`    // replayed or dropped so far, including letters that were already gone
	First  string     `json:"message"` // the id of the first message
	Error  string     `json:"error"`   // why it stopped
	// The following fields count what became of the replayed messages, on all hosts. Left counts the messages that are
	// not known to have ended.
	Succeeded int `json:"succeeded"`
	Died      int `json:"died"` // became a dead letter again
	Other     int `json:"other"`
	Left      int `json:"left"`
}

type batch struct {
	Batch
	letters []chosenLetter
	origins []ledger.Origin // when the causes of the replayed letters began
	stop    context.CancelFunc
	left    map[replayKey]int // how many of its replayed messages have not ended; ids may repeat
	// downloads counts the calls of Letters in progress. The lock of Batches guards it.
	downloads int
}

// batchWorkers is how many dead letters of a batch are changed at the same time.
const batchWorkers = 4

// changeBudget is how long the broker may take to replay or drop one letter.
const changeBudget = 20 * time.Second

// carryOut waits until the batch begins. It then replays or drops the batch's letters, until ctx ends or an operation
// fails. If a host runs, the batch also counts how the replayed messages end.
func (bs *Batches) carryOut(ctx context.Context, at Site, d drivers.DeadLetters, b *batch) {
	if begun, err := bs.awaitBegin(ctx, b); !begun {
		bs.end(b, err)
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
			if l.large { // a driver may read the whole letter, also to drop it
				done, err := at.Turns.Take(ctx)
				if err != nil {
					return nil // the batch was stopped, or another letter has the error
				}
				defer done()
			}
			if b.Verb == Replay && at.Running {
				bs.expect(b, l.replay) // must come first, because the message may end before change returns
			}
			// Do not let a stop cancel a replay halfway: the message might be sent, and its dead letter stay.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeBudget)
			defer cancel()
			return bs.changed(b, l.replay, change(ctx, l.entry))
		})
	}
	bs.end(b, changing.Wait())
}

// A batch waits at most downloadBudget for downloads of its letters, and checks them every downloadTick.
const (
	downloadBudget = 5 * time.Minute
	downloadTick   = 100 * time.Millisecond
)

// awaitBegin waits until the batch is due and no download of its letters is in progress. It reports whether the batch
// has begun.
func (bs *Batches) awaitBegin(ctx context.Context, b *batch) (bool, error) {
	for wait := time.Until(b.Begins); ; wait = downloadTick {
		if !clock.Sleep(ctx, wait) {
			return false, nil
		}
		if bs.begin(b) {
			return true, nil
		}
		if time.Since(b.Begins) > downloadBudget {
			return false, errors.New("saving the letters took too long")
		}
	}
}

// begin marks a batch as running. It returns false during a download.
func (bs *Batches) begin(b *batch) bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if b.downloads > 0 {
		return false
	}
	b.State = BatchRuns
	return true
}

// changed takes the result of replaying or dropping a letter. It returns the error, unless the letter was gone already.
func (bs *Batches) changed(b *batch, key replayKey, err error) error {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if err != nil {
		b.remove(key)
		if !errors.Is(err, drivers.ErrNotFound) {
			return err
		}
	}
	b.Done++
	return nil
}

func (bs *Batches) end(b *batch, err error) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if b.State == BatchWaits { // The batch was undone. With its planned time, it would be listed as newer than later batches.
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
