package trees

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/whose"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

func newList(t *testing.T) (*cancelled, *stagetest.Bucket) {
	s := stagetest.New(t, "", "")
	b := s.Bucket("hosts")
	return &cancelled{site: &feature.Site{Config: s.Host.Config, Log: s.Log.Logger()}, tried: make(chan struct{}),
		shelves: []*shelf{{bucket: b, existing: b, shared: true}}}, b
}

func TestCancellationLastsThirtyDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, b := newList(t)
		known := func() []bool {
			stagetest.OK(t, "refresh()", c.refresh(t.Context()))
			return []bool{c.of("first") != nil, c.of("second") != nil, c.byMark.Load() != nil}
		}
		stagetest.OK(t, "add()", c.add(t.Context(), "first", api.Caller{}))
		time.Sleep(time.Hour)
		stagetest.OK(t, "add()", c.add(t.Context(), "second", api.Caller{}))
		time.Sleep(30*24*time.Hour - time.Hour)
		stagetest.Equal(t, "what is known after 30 days", known(), []bool{true, true, true})
		time.Sleep(time.Millisecond)
		stagetest.Equal(t, "what is known a moment later", known(), []bool{false, true, true})
		time.Sleep(time.Hour)
		stagetest.Equal(t, "what is known in the end", known(), []bool{false, false, false})

		limited := api.Caller{Places: []string{"q"}, Scope: whose.Scope{Plans: []string{"basic"}, Customer: "acme"}}
		stagetest.OK(t, "add()", c.add(t.Context(), "third", limited))
		stagetest.Equal(t, "the stored list", string(stagetest.Must(b.Get(t.Context(), []byte("cancelled-trees")))(t)),
			`{"trees":[{"tree":"third","at":949280400001,"places":["q"],"plans":["basic"],"customer":"acme"}]}`)
		stagetest.Equal(t, "a command decides for a plan", c.covers(limitOf(limited), "q", &drivers.Delivery{Job: "job"}), false)
	})
}

func TestListIsReadOnlyAfterAChange(t *testing.T) {
	c, b := newList(t)
	put := func(key, value string) { stagetest.OK(t, "Put()", b.Put(t.Context(), []byte(key), []byte(value), 0)) }
	put(listKey, `{"format":2}`)
	stagetest.OK(t, "refresh() without a version", c.refresh(t.Context()))
	put(versionKey, "1")
	if err := c.refresh(t.Context()); err == nil || !strings.Contains(err.Error(), "the list of cancelled trees") {
		t.Errorf("refresh() = %v, want the error for a newer format", err)
	}
	put(listKey, `{}`)
	stagetest.OK(t, "refresh()", c.refresh(t.Context()))
	put(listKey, `{`)
	stagetest.OK(t, "refresh() with the same version", c.refresh(t.Context()))
	put(versionKey, "2")
	stagetest.Equal(t, "refresh() of a damaged list fails", c.refresh(t.Context()) != nil, true)

	c.shelves[0].shared = false
	b.Fail(errors.New("the store is down"))
	stagetest.OK(t, "refresh() at a broker that no other host uses", c.refresh(t.Context()))
}

func TestMessagesWaitForTheFirstReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newList(t)
		d := &drivers.Delivery{ID: "m", Job: "job"}
		a := &stage.Attempt{Delivery: d, Queue: &stage.Queue{Name: "q"}}
		stagetest.OK(t, "add()", c.shelves[0].add(t.Context(), cancellation{Tree: tree.Root("q", d), At: time.Now().UnixMilli()}))
		brief, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		stagetest.PutsBack(t, "arrive() while the host stops", c.arrive(brief, a), 0, 0)

		go func() {
			time.Sleep(time.Second)
			if err := c.run(t.Context()); err != nil {
				t.Error(err)
			}
		}()
		stagetest.Equal(t, "arrive()", c.arrive(t.Context(), a), stage.EndUnlessDone(stage.Cancelled("")))
		stagetest.Equal(t, "TreeCancelled()", []bool{a.TreeCancelled(tree.Root("q", d)), a.TreeCancelled("other")}, []bool{true, false})
	})
}

func TestOnlyALaterReplayStaysDead(t *testing.T) {
	mark, at := tree.Name("tree"), time.Unix(1000, 5e8)
	c, _ := newList(t)
	c.byMark.Store(&map[string][]cancellation{mark: {{mark, at.UnixMilli(), limit{Places: []string{"other"}}},
		{Tree: mark, At: at.UnixMilli()}}})
	for _, tc := range []struct {
		replays []string
		sent    int64
		want    verdict
	}{{nil, 1001, stop}, {[]string{"1"}, 999, stop}, {[]string{"1"}, 1000, keepDead}} {
		h := drivers.Header{abi.HeaderParent: {"p"}, tree.RootHeader: {mark}, abi.HeaderReplays: tc.replays}
		stagetest.Equal(t, fmt.Sprintf("verdict() of %+v", tc),
			c.verdict("q", &drivers.Delivery{Headers: h, EnqueuedAt: time.Unix(tc.sent, 0)}), tc.want)
	}
}

func TestLimitsAreEqualOnlyInAllParts(t *testing.T) {
	all := []limit{{}, {Places: []string{"q"}}, {Plans: []string{"basic"}}, {Customer: "acme"}}
	for i, a := range all {
		for k, b := range all {
			stagetest.Equal(t, fmt.Sprintf("%+v equals %+v", a, b), a.equals(b), i == k)
		}
	}
}
