package deadquota

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unique"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

var errDown = errors.New("the broker is down")

// unsized is a queue whose broker only counts its dead letters.
type unsized struct {
	queue
	dead, bound int
}

func (q unsized) Info() drivers.Info { return drivers.Info{DeadMax: q.bound} }

func (q unsized) Counts(context.Context) (drivers.Counts, error) {
	return drivers.Counts{Dead: q.dead}, nil
}

func TestLimitsOfARoom(t *testing.T) {
	free := level{0, unbounded, unbounded}
	for name, tc := range map[string]struct {
		queue   queue
		deadMax int
		want    state
		pass    amount
	}{
		"no bound":      {unsized{}, 10, state{free, free, free, false}, amount{unbounded / 32, unbounded / 32}},
		"a small bound": {unsized{dead: 3, bound: 100}, 0, state{level{3, 75, 25}, free, free, false}, amount{1, unbounded / 32}},
		"a large bound": {unsized{bound: 100_000}, 0, state{level{0, 91_808, 8192}, free, free, false}, amount{256, unbounded / 32}},
		"dead.max":      {unsized{bound: 1000}, 360, state{level{0, 360, 640}, free, free, false}, amount{20, unbounded / 32}},
		"few bytes": {&broker{bound: drivers.BucketSize{MaxBytes: 6400}, bytes: 80_000}, 0,
			state{free, level{0, 3200, 3200}, level{0, 10_000, 10_000}, true}, amount{unbounded / 32, 100}},
		"many bytes": {&broker{bound: drivers.BucketSize{MaxBytes: 1 << 30}, bytes: 2560}, 0,
			state{free, level{0, 768 << 20, 256 << 20}, level{0, 320, 320}, true}, amount{unbounded / 32, 10}},
	} {
		got := checktest.Must(newRoom(tc.deadMax, nil, nil).measure(t.Context(), tc.queue))(t)
		checktest.Equal(t, "the state with "+name, got, tc.want)
		checktest.Equal(t, "what may pass with "+name, got.pass(), tc.pass)
	}
}

func TestWhenARoomIsRoomy(t *testing.T) {
	free, owned := level{0, unbounded, unbounded}, level{0, 100, 100}
	for s, want := range map[state]bool{
		{level{50, 100, 40}, free, free, false}:              true,
		{level{51, 100, 40}, free, free, false}:              false,
		{free, level{51, 100, 40}, free, true}:               false,
		{free, free, owned, false}:                           false,
		{free, level{50, unbounded, unbounded}, owned, true}: true,
		{free, level{51, unbounded, unbounded}, owned, true}: false,
	} {
		checktest.Equal(t, fmt.Sprintf("roomy() of %+v", s), s.roomy(), want)
	}
	checktest.Equal(t, "within() a quarter of the spare room",
		[]bool{state{letters: level{110, 100, 40}}.within(1, 0.25), state{owned: level{111, 100, 40}}.within(1, 0.25)}, []bool{true, false})
	checktest.Equal(t, "the size of a letter",
		sizeOf(drivers.DeadLetter{Payload: make([]byte, 1), Headers: drivers.Header{"Name": {"ab", "cd"}},
			Errors: []drivers.RunError{{Text: "12345678", Log: "1234567890123456"}}}), 1024+37)
}

func TestWhenAListMisleads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		eve, acme := unique.Make("eve"), unique.Make("acme")
		r := &room{largest: []holder{eve}, largestAt: time.Now()}
		r.letters = slices.Concat(slices.Repeat([]letter{{holder: eve}}, 600), slices.Repeat([]letter{{holder: acme}}, 400))
		counted := func(used int64) state { return state{letters: level{used: used, limit: 640}} }
		heavy, owned := counted(0), counted(0)
		heavy.bytes.used, owned.owned.used = 1, 1
		for name, tc := range map[string]struct {
			s       state
			maximum int64
			chosen  holder
			want    bool
		}{
			"it lacks a few letters":                   {counted(1010), 1010, eve, false},
			"it lacks more":                            {counted(1011), 1011, eve, true},
			"a quarter of the largest is gone":         {counted(850), 850, acme, false},
			"more is gone":                             {counted(849), 849, eve, true},
			"a holder of many bytes is confirmed":      {heavy, 999, eve, false},
			"another holder has many bytes":            {heavy, 999, acme, true},
			"another customer has many bytes":          {owned, 999, acme, true},
			"another has many bytes, and none is gone": {heavy, 1000, acme, false},
		} {
			checktest.Equal(t, "misleads() if "+name, r.misleads(tc.s, tc.maximum, []holder{tc.chosen}), tc.want)
		}
		time.Sleep(time.Minute)
		checktest.Equal(t, "misleads() a minute after the confirmation", r.misleads(heavy, 999, []holder{eve}), true)
	})
}

// faulty is a broker whose calls of one kind fail from the nth on. It counts its calls.
type faulty struct {
	*broker
	failing string
	from    int
	err     error

	guard sync.Mutex
	calls map[string]int
}

// newFaulty returns a broker that has n letters of eve, of which its hosts keep 100.
func newFaulty(t *testing.T, n int) *faulty {
	b := &faulty{broker: &broker{t: t, bound: drivers.BucketSize{MaxKeys: 100 + dead.SpareLetters}}, calls: map[string]int{}}
	b.add(n)
	return b
}

func (b *faulty) add(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for range n {
		b.letters = append(b.letters, drivers.DeadLetter{Entry: entryOf(b.added), Job: "eve"})
		b.added++
	}
}

func (b *faulty) call(name string) error {
	b.guard.Lock()
	defer b.guard.Unlock()
	if b.calls[name]++; name == b.failing && b.calls[name] >= b.from {
		return b.err
	}
	return nil
}

func (b *faulty) DeadSize(ctx context.Context) (drivers.BucketSize, error) {
	size, err := b.broker.DeadSize(ctx)
	return size, cmp.Or(b.call("size"), err)
}

func (b *faulty) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	if after == "" {
		if err := b.call("list"); err != nil {
			return nil, err
		}
	}
	return b.broker.ListDead(ctx, after, limit)
}

func (b *faulty) DropDead(ctx context.Context, entry string) error {
	if err := b.call("drop"); errors.Is(err, errDown) {
		return err
	} else if err != nil { // another host has been faster
		return errors.Join(err, b.broker.DropDead(ctx, entry))
	}
	return b.broker.DropDead(ctx, entry)
}

func TestLookAtABrokerThatFails(t *testing.T) {
	for _, tc := range []struct {
		failing       string
		from          int
		err, want     error
		left, dropped int
	}{
		{"", 0, nil, nil, 100, 10},
		{"size", 1, errDown, errDown, 110, 0},
		{"size", 2, errDown, errDown, 110, 0},
		{"list", 1, errDown, errDown, 110, 0},
		{"drop", 5, errDown, errDown, 106, 4},
		{"drop", 5, drivers.ErrNotFound, nil, 100, 4},
	} {
		b, board := newFaulty(t, 110), &fill.Board{}
		b.failing, b.from, b.err = tc.failing, tc.from, tc.err
		err := newRoom(100, board.Add(fill.Store{}), func(l drivers.DeadLetter) string { return l.Job }).look(t.Context(), b)
		dropped := 0
		for _, p := range board.Problems() {
			dropped += p.Count
		}
		checktest.Equal(t, fmt.Sprintf("the error, the letters and the drops with %+v", tc),
			[]any{errors.Is(err, tc.want), len(b.letters), dropped},
			[]any{true, tc.left, tc.dropped})
	}
}

func TestListIsKeptOnlyWhileItIsNeeded(t *testing.T) {
	b, r := newFaulty(t, 50), twoHosts(100)[0]
	look := func(what string, lists, known int) {
		t.Helper()
		r.allow(amount{})
		checktest.OK(t, "look()", r.look(t.Context(), b))
		checktest.Equal(t, "the lists from the start, the known letters and the open gate "+what,
			[]any{b.calls["list"], len(r.letters), r.allowed.letters, r.reread}, []any{lists, known, int64(256), false})
	}
	look("in a room that is half full", 0, 0)
	b.add(50)
	look("in a full room", 1, 100)
	b.add(stepLetters + 200)
	look("after a flood", 1, 100)
	checktest.Equal(t, "the letters and the drops", []int{len(b.letters), b.calls["drop"]}, []int{100, stepLetters + 200})
	b.remove(func(l drivers.DeadLetter) bool { return l.Entry >= entryOf(b.added-60) })
	b.add(70)
	look("after a replay", 2, 100)
	checktest.Equal(t, "the largest holders", r.largest, []holder{unique.Make("eve")})
	checktest.Between(t, "the age of that finding", time.Since(r.largestAt), 0, time.Hour)
	b.remove(func(l drivers.DeadLetter) bool { return l.Entry < entryOf(b.added-10) })
	look("in a room that is nearly empty", 2, 0)
}
