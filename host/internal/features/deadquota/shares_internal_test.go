package deadquota

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// A unit is a letter that counts 10 KiB.
const unit, unitPayload = 10 << 10, 9 << 10

// planned is a broker with much room. Its jobs belong to customers of the same names, who may have ten units of dead letters.
type planned struct {
	*faulty
	config *config.Config
	owners map[string]ownership.Owner
}

func newPlanned(t *testing.T) *planned {
	p := &planned{faulty: newFaulty(t, 0), owners: map[string]ownership.Owner{},
		config: &config.Config{Plans: map[string]config.Plan{"basic": {Customer: config.CustomerLimits{Dead: 10 * unit}}}}}
	p.config.Brokers = map[string]config.Broker{"": {Kind: &drivers.Kind{}}}
	p.bound.MaxKeys = 100_000
	for _, name := range []string{"eve", "acme"} {
		p.owners[name] = ownership.Owner{ID: name, Plan: "basic", Customer: name}
	}
	return p
}

func (p *planned) host() *room {
	r := newRoom(0, nil, func(l drivers.DeadLetter) string { return l.Job })
	r.shares = &shares{waiting: func(string) int64 { return 1 << 30 }, lost: map[origin]*loss{},
		site: &feature.Site{Config: func() *config.Config { return p.config }, Owners: func(job string) ownership.Owner { return p.owners[job] }}}
	return r
}

// ListDead takes time, so that a list is trusted for a while.
func (p *planned) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	time.Sleep(time.Second)
	return p.faulty.ListDead(ctx, after, limit)
}

func (p *planned) die(job string, n int, hosts ...*room) {
	p.t.Helper()
	for range n {
		p.letters = append(p.letters, drivers.DeadLetter{Entry: entryOf(p.added), Job: job, Died: time.Now(), Payload: make([]byte, unitPayload)})
		p.added++
	}
	for _, r := range hosts {
		checktest.OK(p.t, "look()", r.look(p.t.Context(), p))
	}
}

func (p *planned) replay(first, last int) {
	p.remove(func(l drivers.DeadLetter) bool { return l.Entry >= entryOf(first) && l.Entry <= entryOf(last) })
}

func TestReplayedLettersFreeTheShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlanned(t)
		r := p.host()
		p.die("acme", 4)
		p.die("eve", 5, r)
		p.replay(5, 8)
		p.die("eve", 9, r)
		p.want("eve", 10, 10)
		checktest.Equal(t, "eve's oldest letter", p.letters[4].Entry, entryOf(4))

		time.Sleep(time.Hour)
		p.replay(15, 17)
		p.die("eve", 3, r)
		p.want("eve", 10, 10)
		p.want("acme", 4, 4)
	})
}

func TestFloodMakesNoHostReadAllLettersAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlanned(t)
		a, b := p.host(), p.host()
		p.die("eve", 12, a, b)
		for range 3 {
			p.die("eve", 3, a, b)
			p.want("eve", 10, 10)
		}
		checktest.Equal(t, "the lists from the start", p.calls["list"], 2)
		p.die("eve", stepLetters+100, a)
		p.want("eve", 10, 10)
	})
}

func TestLateLettersCountForTheShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlanned(t)
		r := p.host()
		p.die("eve", 16)
		late := p.remove(func(l drivers.DeadLetter) bool { return l.Entry < entryOf(8) })
		p.die("eve", 0, r)
		p.letters = append(late, p.letters...)
		time.Sleep(time.Hour)
		p.die("eve", 0, r)
		p.want("eve", 10, 10)
	})
}

func TestShareFollowsTheOwnerOfAJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlanned(t)
		r := p.host()
		p.die("new", 12, r)
		p.want("new", 12, 12)
		p.owners["new"] = p.owners["eve"] // this host has learnt of the deploy late
		p.die("eve", 3, r)
		p.want("new", 7, 7)

		for i := range p.letters {
			p.letters[i].Enqueued = time.Now()
		}
		p.owners["new"] = ownership.Owner{ID: "2", Plan: "basic", Customer: "acme", Since: time.Now().Add(time.Second), Earlier: "eve"}
		p.die("acme", 10, r)
		p.want("acme", 10, 10)
		p.want("new", 7, 7)
	})
}

func TestHostWithoutThePlanDropsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlanned(t)
		p.owners["eve"] = ownership.Owner{ID: "eve", Plan: "newer", Customer: "eve"}
		r := p.host()
		r.shares.waiting, r.shares.upgrade = func(string) int64 { return unit }, time.Now()
		p.die("eve", 12, r)
		p.want("eve", 12, 12)
		p.config.Plans["newer"] = config.Plan{}
		p.die("eve", 0, r)
		p.want("eve", timesWaiting, timesWaiting)
	})
}

func TestLettersThatCouldNotBeDroppedStillCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlanned(t)
		r := p.host()
		p.die("eve", 15)
		p.failing, p.from, p.err = "drop", 3, errDown
		checktest.Equal(t, "look()", r.look(t.Context(), p), errDown)
		p.failing = ""
		p.die("eve", 0, r)
		p.want("eve", 10, 10)
		checktest.Equal(t, "the dropped letters", r.shares.problems()[0].Count, 5)
	})
}

func TestNamesOfHeadersCountForTheShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlanned(t)
		p.die("eve", 10)
		p.letters[9].Headers = drivers.Header{strings.Repeat("N", unit): {""}}
		p.die("eve", 0, p.host())
		p.want("eve", 9, 9)
	})
}

func TestFewSmallLettersAreNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlanned(t)
		r := p.host()
		p.die("eve", 4, r)
		checktest.Equal(t, "the lists of a broker that tells the bytes", p.calls["list"], 0)
		checktest.Equal(t, "roomy() without and with letters of unknown size",
			[]bool{r.shares.roomy(state{}), r.shares.roomy(state{letters: level{used: 1}})}, []bool{true, false})
		r.pass(state{letters: level{spare: unbounded}, bytes: level{spare: unbounded}, owned: level{spare: unbounded}})
		checktest.Equal(t, "what passes between two looks at a broker without bounds", r.allowed, amount{256, 8 << 20})
	})
}
