package membership

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

const (
	// answerBudget is how long a host may take to answer. It may notice the question only after idleTick.
	answerBudget = 4 * time.Second
	// A host that did not answer gets only silentBudget for further questions, until silentFor has passed.
	silentBudget = 500 * time.Millisecond
	silentFor    = 20 * time.Second
	// answerLife is how long an answer is kept if the asking host died.
	answerLife = time.Minute
	// An answer is stored in parts, because brokers limit the size of values.
	partSize = 128 << 10
	maxParts = 128
	// maxQuestions is how many questions the board has at most. Newer ones replace
	// older ones, which have been answered by then.
	maxQuestions = 32
)

// question tells all hosts that one asks something. The text has a key of its own, so that the board stays small.
type question struct {
	ID   string `json:"id"`
	From string `json:"from"` // the id of the asking process
}

func questionKey(id string) []byte { return []byte("question." + id) }

// Answer is what another host answered.
type Answer struct {
	ID, Name string // of the host
	// Value is the answer, or nil if the host did not answer. Then Entry has what the host last said about itself.
	Value, Entry json.RawMessage
	// The host answered between these times of this host's clock.
	Asked, Received time.Time
}

func (b *board) others(id string) []member {
	return slices.DeleteFunc(slices.Clone(b.Hosts), func(m member) bool { return m.ID == id })
}

// Ask asks all other hosts at the same time, and returns an answer for each that is alive.
func (f *Fleet) Ask(ctx context.Context, what any) ([]Answer, error) {
	text, err := json.Marshal(what)
	if err != nil {
		return nil, err
	}
	if err := f.Sync(ctx); err != nil {
		return nil, err
	}
	f.mu.Lock()
	others := f.board.others(f.o.ID)
	f.mu.Unlock()
	if len(others) == 0 {
		return nil, nil
	}
	q := question{ID: rand.Text(), From: f.o.ID}
	if err := f.o.Bucket.Put(ctx, questionKey(q.ID), text, answerLife); err != nil {
		return nil, err
	}
	defer f.discard(ctx, questionKey(q.ID))
	var asked time.Time
	err = f.change(ctx, func(_ context.Context, b *board) error {
		others, asked = b.others(f.o.ID), time.Now()
		b.Questions = append(b.Questions[max(0, len(b.Questions)-maxQuestions+1):], q)
		return nil
	})
	if err != nil {
		return nil, err
	}
	answers := make([]Answer, len(others))
	var waiting sync.WaitGroup
	for i, m := range others {
		waiting.Go(func() {
			answers[i] = f.await(ctx, q.ID, m)
			answers[i].Asked = asked
		})
	}
	waiting.Wait()
	return f.alive(ctx, answers), ctx.Err()
}

// alive drops hosts that neither answered nor have an entry. The board then drops them, too.
func (f *Fleet) alive(ctx context.Context, answers []Answer) []Answer {
	var dead []string
	answers = slices.DeleteFunc(answers, func(a Answer) bool {
		if a.Value == nil && a.Entry == nil {
			dead = append(dead, a.ID)
			return true
		}
		return false
	})
	if len(dead) > 0 {
		if err := f.remove(ctx, dead...); err != nil && ctx.Err() == nil {
			f.o.Logger.Debug("could not remove hosts that died from the list", logkey.Error, err)
		}
	}
	return answers
}

// answerKey is the key of one part of an answer.
func answerKey(question, host string, part int) []byte {
	return []byte("answer." + question + "." + host + "." + strconv.Itoa(part))
}

// await waits for the answer of one host.
func (f *Fleet) await(ctx context.Context, question string, m member) Answer {
	a := Answer{ID: m.ID, Name: m.Name}
	budget := answerBudget
	f.mu.Lock()
	if at, silent := f.silent[m.ID]; silent && time.Since(at) < silentFor {
		budget = silentBudget
	}
	f.mu.Unlock()
	waiting, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	value, err := f.fetch(waiting, question, m.ID)
	a.Received = time.Now()
	f.mu.Lock()
	maps.DeleteFunc(f.silent, func(_ string, at time.Time) bool { return time.Since(at) > silentFor })
	if err == nil {
		delete(f.silent, m.ID)
	} else if budget == answerBudget { // or a host with large answers would never get enough time again
		f.silent[m.ID] = a.Received
	}
	f.mu.Unlock()
	if err == nil {
		a.Value = value
		return a
	}
	entry, err := f.o.Bucket.Get(ctx, entryKey(m.ID))
	if err == nil {
		if err = checkFormat(entryKey(m.ID), entry); err != nil {
			f.o.Logger.Warn("could not read what another host says about itself", logkey.Error, err)
		}
	}
	switch {
	case err == nil:
		a.Entry = entry
	case !errors.Is(err, drivers.ErrNotFound):
		a.Entry = json.RawMessage("{}") // it may be alive
	}
	return a
}

// errNoAnswer: the host could not answer the question.
var errNoAnswer = errors.New("the host could not answer")

// fetch waits for all parts of an answer, and removes them.
func (f *Fleet) fetch(ctx context.Context, question, host string) (json.RawMessage, error) {
	var head []byte
	for wait := busyTick / 4; ; wait = min(2*wait, 2*busyTick) {
		var err error
		if head, err = f.o.Bucket.Get(ctx, answerKey(question, host, 0)); err == nil {
			break
		}
		if clock.Sleep(ctx, wait); ctx.Err() != nil {
			return nil, err
		}
	}
	if err := checkFormat(answerKey(question, host, 0), head); err != nil {
		f.o.Logger.Warn("could not read the answer of another host", logkey.Error, err)
		return nil, err
	}
	count, packed, _ := bytes.Cut(head, []byte("\n"))
	parts, err := strconv.Atoi(string(count))
	if err != nil {
		return nil, err
	}
	keys := [][]byte{answerKey(question, host, 0)}
	for i := 1; i < parts; i++ {
		keys = append(keys, answerKey(question, host, i))
		part, err := f.o.Bucket.Get(ctx, keys[i])
		if err != nil {
			return nil, err
		}
		packed = append(packed, part...)
	}
	f.discard(ctx, keys...)
	if parts == 0 {
		return nil, errNoAnswer
	}
	return unpack(packed)
}

// discard removes values that were read. If that fails, they expire.
func (f *Fleet) discard(ctx context.Context, keys ...[]byte) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	for _, key := range keys {
		if err := f.o.Bucket.Delete(ctx, key); err != nil {
			return
		}
	}
}

// answer answers a question of another host.
func (f *Fleet) answer(q question) {
	ctx, cancel := context.WithTimeout(context.Background(), answerBudget)
	defer cancel()
	text, err := f.o.Bucket.Get(ctx, questionKey(q.ID))
	if errors.Is(err, drivers.ErrNotFound) { // no one waits for the answer
		return
	}
	if err == nil {
		err = checkFormat(questionKey(q.ID), text)
	}
	var packed []byte
	if err == nil {
		packed, err = f.packedAnswer(ctx, text)
	}
	if err != nil {
		f.o.Logger.Warn("could not answer another host", logkey.Error, err)
	}
	parts := slices.Collect(slices.Chunk(packed, partSize))
	for i := len(parts) - 1; i > 0 && err == nil; i-- { // the first part goes last: then the answer is complete
		err = f.o.Bucket.Put(ctx, answerKey(q.ID, f.o.ID, i), parts[i], answerLife)
	}
	first := []byte("0\n")
	if err == nil {
		first = append([]byte(strconv.Itoa(len(parts))+"\n"), parts[0]...)
	}
	if err := f.o.Bucket.Put(ctx, answerKey(q.ID, f.o.ID, 0), first, answerLife); err != nil {
		f.o.Logger.Warn("could not send an answer to another host", logkey.Error, err)
	}
}

func (f *Fleet) packedAnswer(ctx context.Context, question json.RawMessage) ([]byte, error) {
	value, err := f.o.Answer(ctx, question)
	if err != nil {
		return nil, err
	}
	return pack(value)
}

func pack(v any) ([]byte, error) {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if err := errors.Join(json.NewEncoder(z).Encode(v), z.Close()); err != nil {
		return nil, err
	}
	if b.Len() > maxParts*partSize {
		return nil, fmt.Errorf("the answer has %d bytes, and the most is %d: %w", b.Len(), maxParts*partSize, drivers.ErrTooLarge)
	}
	return b.Bytes(), nil
}

func unpack(b []byte) (json.RawMessage, error) {
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(z)
}
