package dead

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

func TestSelection(t *testing.T) {
	boom := causes.Of(drivers.DeadLetter{Queue: "q", Job: "job", Reason: "boom"})
	for name, c := range map[string]struct {
		selection Selection
		left      string
	}{
		"all":                {Selection{}, ""},
		"entries, but no id": {Selection{Entries: []string{"e2", "m3", "e9", "e4"}}, "e1 e3"},
		"cause":              {Selection{Cause: boom}, "e3 e4"},
		"customer":           {Selection{Customer: "bob"}, "e1 e4"},
		"cohort":             {Selection{Cohort: "of-ann"}, "e2 e3"},
		"tree":               {Selection{Tree: tree.Name("of", "ann")}, "e2 e3"},
		"after":              {Selection{After: "e3"}, "e1 e2 e3"},
		"before":             {Selection{Before: time.Unix(3, 0)}, "e3 e4"},
		"customer and limit": {Selection{Customer: "bob", Limit: 1}, "e1 e3 e4"},
	} {
		scenario(t, name, func(t *testing.T, f *fixture) {
			f.add(1, "boom", "ann")
			f.add(1, "boom", "bob")
			f.add(1, "bang", "bob")
			f.add(1, "bang", "ann")
			f.start(Drop, c.selection, 0)
			checktest.Equal(t, "the letters that are left", f.entries(), c.left)
			checktest.Equal(t, "the replayed letters", f.replayed, nil)
		})
	}
}

func TestStartRefuses(t *testing.T) {
	scenario(t, "bad requests", func(t *testing.T, f *fixture) {
		f.add(1, "boom", "ann")
		f.at.Journals = func(string) (*journal.Store, error) { return nil, io.EOF }
		refuses := func(verb Verb, s Selection, want error) {
			t.Helper()
			_, err := f.batches.Start(t.Context(), f.at, verb, s, 0)
			is(t, fmt.Sprintf("Start(%s, %+v)", verb, s), err, want)
		}
		one := []string{"e1"}
		for _, s := range []Selection{{Limit: -1}, {Entries: []string{}}, {Entries: one, Cause: "c"}, {Entries: one, Customer: "c"},
			{Entries: one, Cohort: "c"}, {Entries: one, Tree: "t"}, {Entries: one, After: "e0"}, {Entries: one, Limit: 1},
			{Entries: one, Before: time.Now()}} {
			refuses(Drop, s, drivers.ErrInvalid)
		}
		refuses("burn", Selection{Queue: "q"}, drivers.ErrInvalid)
		refuses(Drop, Selection{Queue: "unknown"}, errBroker)
		refuses(Drop, Selection{Queue: "r"}, drivers.ErrNotFound)
		refuses(Replay, Selection{Queue: "q", FromStart: true}, io.EOF)
		f.err = errBroker
		refuses(Drop, Selection{Queue: "q"}, errBroker)
		refuses(Drop, Selection{Queue: "q", Entries: one}, errBroker)
		f.err = nil
		f.batches.Close()
		refuses(Drop, Selection{Queue: "q"}, drivers.ErrClosed)
		checktest.Equal(t, "the letters that are left", f.entries(), "e1")
	})
	scenario(t, "too many batches", func(t *testing.T, f *fixture) {
		f.add(1, "boom", "ann")
		var ids []string
		for range MaxBatches {
			ids = append(ids, f.start(Drop, Selection{}, time.Hour).ID)
		}
		_, err := f.batches.Start(t.Context(), f.at, Drop, Selection{Queue: "q"}, 0)
		is(t, "Start() of one more", err, drivers.ErrInvalid)
		f.batches.Stop(ids[3])
		f.after(0)
		newest := f.start(Drop, Selection{}, time.Hour)
		checktest.Equal(t, "whether the stopped batch is still known", f.batches.Stop(ids[3]), false)
		checktest.Equal(t, "the number of batches", len(f.batches.List()), MaxBatches)
		checktest.Equal(t, "the first batch of the list", f.batches.List()[0], newest)
	})
}

func TestBatchProgress(t *testing.T) {
	scenario(t, "it waits, and changes four letters at a time", func(t *testing.T, f *fixture) {
		f.add(6, "boom", "ann")
		cause := causes.Of(f.letters[0])
		b := f.start(Drop, Selection{Cause: cause}, time.Minute)
		checktest.Equal(t, "the batch", b, Batch{ID: b.ID, Worker: "self", Verb: Drop, Queue: "q", Cause: cause, Job: "job", Text: "boom",
			State: BatchWaits, Begins: time.Now().Add(time.Minute).UTC(), Total: 6, First: "m1"})
		is(t, "dropping a letter meanwhile", f.DropDead(t.Context(), "e2"), nil)
		f.add(1, "boom", "ann")
		f.set(time.Second, nil)
		f.progress(time.Minute-1, BatchWaits, 0, "")
		f.progress(1, BatchRuns, 0, "")
		f.progress(time.Second, BatchRuns, 4, "")
		f.progress(time.Second, BatchEnded, 6, "")
		checktest.Equal(t, "the letters that are left", f.entries(), "e7")
	})
	scenario(t, "a stop undoes a waiting batch", func(t *testing.T, f *fixture) {
		f.add(1, "boom", "ann")
		is(t, "StopAnywhere()", f.batches.StopAnywhere(t.Context(), f.at.Peers, f.start(Drop, Selection{}, time.Minute).ID), nil)
		checktest.Equal(t, "Begins", f.after(0).Begins, time.Now().UTC())
		f.progress(time.Hour, BatchStopped, 0, "")
	})
	scenario(t, "a stop lets the current changes finish", func(t *testing.T, f *fixture) {
		f.add(20, "boom", "ann")
		b := f.start(Drop, Selection{}, time.Minute)
		f.set(time.Second, nil)
		f.after(time.Minute)
		f.batches.Stop(b.ID)
		f.progress(time.Hour, BatchStopped, batchWorkers+1, "") // one more was waiting for a worker
	})
	scenario(t, "an error stops it", func(t *testing.T, f *fixture) {
		f.add(2, "boom", "ann")
		f.start(Replay, Selection{}, time.Minute)
		f.set(0, errBroker)
		f.progress(time.Minute, BatchStopped, 0, errBroker.Error())
		checktest.Equal(t, "Left", f.after(0).Left, 0)
	})
	scenario(t, "a replay from the start needs the journals", func(t *testing.T, f *fixture) {
		f.add(2, "boom", "ann")
		bucket := &failingBucket{Bucket: asktest.Bucket(t)}
		store := journal.New(bucket, make([]byte, 32), slog.New(slog.DiscardHandler))
		defer store.Close()
		f.at.Journals = func(string) (*journal.Store, error) { return store, nil }
		f.start(Replay, Selection{Limit: 1, FromStart: true}, 0)
		bucket.err = errBroker
		f.start(Replay, Selection{FromStart: true}, 0)
		if text := f.after(time.Minute).Error; !strings.HasPrefix(text, "forget the journal of m2: ") {
			t.Errorf("the batch's error is %q, want one about the journal of m2", text)
		}
		checktest.Equal(t, "the replayed letters", f.replayed, []string{"e1"})
	})
}

// failingBucket cannot be read once err is set.
type failingBucket struct {
	drivers.Bucket
	err error
}

func (b *failingBucket) Get(ctx context.Context, key []byte) ([]byte, error) {
	if b.err != nil {
		return nil, b.err
	}
	return b.Bucket.Get(ctx, key)
}

func TestSavingTheLetters(t *testing.T) {
	// save downloads the letters of a new batch that is due in a second. Each letter takes some time, and then returns err.
	save := func(f *fixture, each time.Duration, err error) (ids []string, _ error) {
		f.add(3, "boom", "ann")
		b := f.start(Drop, Selection{}, time.Second)
		is(f.T, "dropping a letter meanwhile", f.DropDead(f.Context(), "e2"), nil)
		result := f.batches.Letters(f.Context(), f.at, b.ID, func(l drivers.DeadLetter) error {
			ids = append(ids, l.ID)
			time.Sleep(each)
			return err
		})
		return ids, result
	}
	scenario(t, "delays the batch", func(t *testing.T, f *fixture) {
		ids, err := save(f, time.Minute, nil)
		is(t, "Letters()", err, nil)
		checktest.Equal(t, "the saved letters", ids, []string{"m1", "m3"})
		f.progress(downloadTick, BatchEnded, 3, "")
		is(t, "Letters() afterwards", f.batches.Letters(t.Context(), f.at, f.after(0).ID, nil), drivers.ErrInvalid)
		is(t, "Letters() of an unknown batch", f.batches.Letters(t.Context(), f.at, "x", nil), drivers.ErrNotFound)
	})
	scenario(t, "not for ever", func(t *testing.T, f *fixture) {
		_, err := save(f, downloadBudget, nil)
		is(t, "Letters()", err, nil)
		f.progress(time.Minute, BatchStopped, 0, "saving the letters took too long")
	})
	scenario(t, "a failure stops the batch", func(t *testing.T, f *fixture) {
		_, err := save(f, 0, io.EOF)
		is(t, "Letters()", err, io.EOF)
		f.progress(time.Minute, BatchStopped, 0, "could not save the letters: EOF")
	})
}

func TestBatchesOfOtherHosts(t *testing.T) {
	scenario(t, "are listed and stopped", func(t *testing.T, f *fixture) {
		theirs := Batch{ID: "theirs", Begins: time.Now().Add(time.Hour).UTC()}
		other := func(q ask.Question) (any, error) {
			if q.Batches {
				return []Batch{theirs}, nil
			}
			return []bool{q.StopBatch == "theirs"}, nil
		}
		f.add(1, "boom", "ann")
		own := f.start(Drop, Selection{}, time.Minute)
		peers := asktest.Peers(t, f.config, map[string]asktest.Host{"other": other})
		all, err := f.batches.All(t.Context(), peers)
		is(t, "All()", err, nil)
		checktest.Equal(t, "All()", all, []Batch{theirs, own})
		is(t, "StopAnywhere(theirs)", f.batches.StopAnywhere(t.Context(), peers, "theirs"), nil)
		is(t, "StopAnywhere(x)", f.batches.StopAnywhere(t.Context(), peers, "x"), drivers.ErrNotFound)
		err = f.batches.StopAnywhere(t.Context(), asktest.Peers(t, f.config, map[string]asktest.Host{"mute": asktest.Silent}), "x")
		checktest.Equal(t, "StopAnywhere() with a silent host", fmt.Sprint(err), "batch x may not have stopped: no answer from mute")
	})
}

// replayed returns a message that was replayed n times.
func replayed(id string, n int) *drivers.Delivery {
	return &drivers.Delivery{ID: id, Headers: drivers.Header{abi.HeaderReplays: {strconv.Itoa(n)}}}
}

func TestEndsOfReplayedMessages(t *testing.T) {
	counts := func(b Batch) string {
		return fmt.Sprintf("%d succeeded, %d died, %d other, %d left", b.Succeeded, b.Died, b.Other, b.Left)
	}
	scenario(t, "on this host", func(t *testing.T, f *fixture) {
		f.add(5, "boom", "ann")
		f.letters[4].ID = "m1"
		f.start(Replay, Selection{}, 0)
		checktest.Equal(t, "the replayed letters", f.replayed, []string{"e1", "e2", "e3", "e4", "e5"})
		log := NewReplayLog()
		for range 3 {
			f.batches.Ended(log, "q", replayed("m1", 1), "success", ledger.Acked)
		}
		f.batches.Ended(log, "q", replayed("m2", 1), "permanent", ledger.DeadLettered)
		f.batches.Ended(log, "q", replayed("m3", 1), "cancelled", ledger.Acked)
		f.batches.Ended(log, "r", replayed("m4", 1), "success", ledger.Acked)
		f.batches.Ended(log, "q", replayed("m4", 2), "success", ledger.Acked)
		f.batches.Ended(log, "q", &drivers.Delivery{ID: "m4"}, "success", ledger.Acked)
		checktest.Equal(t, "the counts", counts(f.after(0)), "2 succeeded, 1 died, 1 other, 1 left")
		checktest.Equal(t, "the number of awaited keys", len(f.batches.all[0].left), 1)
		checktest.Equal(t, "the number of logged ends", log.After(nil).Read, 7)
	})
	scenario(t, "a command does not wait for them", func(t *testing.T, f *fixture) {
		f.add(1, "boom", "ann")
		f.at.Running = false
		f.start(Replay, Selection{}, 0)
		checktest.Equal(t, "Left", f.after(0).Left, 0)
	})
	scenario(t, "on other hosts", func(t *testing.T, f *fixture) {
		log := NewReplayLog()
		var mu sync.Mutex
		asked := 0
		questions := func() int {
			mu.Lock()
			defer mu.Unlock()
			return asked
		}
		f.at.Peers = asktest.Peers(t, f.config, map[string]asktest.Host{"other": func(q ask.Question) (any, error) {
			mu.Lock()
			defer mu.Unlock()
			asked++
			return []ReplayNews{log.After(q.Replayed)}, nil
		}})
		go f.batches.WatchReplays(t.Context(), f.at)
		time.Sleep(time.Minute)
		checktest.Equal(t, "the questions without a batch", questions(), 0)

		f.add(2, "boom", "ann")
		f.letters[1].ID = "m1"
		f.start(Replay, Selection{}, 0)
		new(Batches).Ended(log, "q", replayed("m1", 1), "success", ledger.Acked)
		checktest.Equal(t, "the counts", counts(f.after(30*time.Second)), "1 succeeded, 0 died, 0 other, 1 left")
		time.Sleep(70 * time.Second)
		before := questions()
		time.Sleep(time.Minute)
		checktest.Equal(t, "the questions while nobody looks at the batch", questions(), before)
	})
}

func TestReplayLogDropsItsOldestEnds(t *testing.T) {
	log := NewReplayLog()
	for i := range 2*keptEnds + 1 {
		log.add(replayEnd{Key: replayKey(i)})
	}
	for read, want := range map[int][2]int{0: {keptEnds, toldEnds}, 2*keptEnds - 1: {2*keptEnds - 1, 2}} {
		news := log.After(map[string]int{log.id: read})
		checktest.Equal(t, fmt.Sprint("the first key and the number of ends after ", read), [2]int{int(news.Ends[0].Key), len(news.Ends)}, want)
		checktest.Equal(t, "Read", news.Read, want[0]+want[1])
	}
	checktest.Equal(t, "the number of ends after too many", len(log.After(map[string]int{log.id: 3 * keptEnds}).Ends), 0)
}
