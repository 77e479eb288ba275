package trees

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

func newList(t *testing.T) *cancelled {
	s := stagetest.New(t, "", "")
	b := s.Bucket("hosts")
	c := &cancelled{site: &feature.Site{Config: s.Host.Config}}
	lists := &sharedlist.Set{Log: s.Log.Logger(), Bucket: func(string, bool) cas.ReadBucket { return b }}
	c.lists = append(c.lists, sharedlist.Open(lists, sharedlist.Options[list]{Kind: listKind, Changed: func(list, bool) { c.apply() }}))
	return c
}

func TestCancellationOutlastsThirtyDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := newList(t), &drivers.Delivery{ID: "m", Job: "job"}
		checktest.OK(t, "addTo()", addTo(t.Context(), c.lists[0], cancellation{Tree: tree.Root("q", d), At: time.Now().UnixMilli()}, nil))
		time.Sleep(2 * minLife)
		limited := api.Caller{Places: []string{"q"}, Scope: ownership.Scope{Plans: []string{"basic"}, Customer: "acme"}}
		checktest.OK(t, "addTo()", addTo(t.Context(), c.lists[0], cancellation{"later", 7, limitOf(limited), ""}, nil))
		checktest.Equal(t, "the stored entry", string(checktest.Must(json.Marshal(list{c.lists[0].Now().Trees[1:]}))(t)),
			`{"trees":[{"tree":"later","at":7,"places":["q"],"plans":["basic"],"customer":"acme"}]}`)
		checktest.Equal(t, "a command decides for a plan", c.covers(limitOf(limited), "q", d), false)

		a := &stage.Attempt{Delivery: d, Queue: &stage.Queue{Name: "q"}}
		checktest.Equal(t, "arrive()", c.arrive(t.Context(), a), stage.EndUnlessDone(stage.Cancelled("")))
		checktest.Equal(t, "TreeCancelled()", []bool{a.TreeCancelled(tree.Root("q", d)), a.TreeCancelled("other")}, []bool{true, false})
	})
}

func TestOnlyAFullListDropsTrees(t *testing.T) {
	const fit = 10_119 // entries without a limit
	own, other := limit{Places: []string{"q"}}, limit{Places: []string{"other"}}
	for name, tc := range map[string]struct {
		n       int
		of      limit
		age     time.Duration
		over    string // the end of the marks of the trees that have ended
		next    limit
		dropped []int
		want    error
	}{
		"room":                    {n: 9000, age: 2 * minLife},
		"full":                    {n: fit, over: "none", want: drivers.ErrQuota},
		"full, with ended trees":  {n: fit, age: 2 * minLife, over: "007", dropped: []int{7, 1007, 2007, 3007, 4007, 5007, 6007, 7007}},
		"full, with old trees":    {n: fit, age: 2 * minLife, over: "none", dropped: []int{0}},
		"beside the operator's":   {n: 6000, next: own},
		"half full of limits":     {n: 4000, of: other, over: "none", next: own, want: drivers.ErrQuota},
		"a greedy token":          {n: maxOfLimit, of: own, over: "none", next: own, want: drivers.ErrQuota},
		"a token with ended ones": {n: maxOfLimit, of: own, over: "007", next: own, dropped: []int{7}},
		"beside that token":       {n: maxOfLimit, of: own, next: other},
	} {
		c, entry := newList(t), func(i int) cancellation {
			return cancellation{fmt.Sprintf("%020d", i), time.Now().Add(-tc.age).UnixMilli(), tc.of, ""}
		}
		checktest.OK(t, "Change()", c.lists[0].Change(t.Context(), func(l *list) error {
			for i := range tc.n {
				l.Trees = append(l.Trees, entry(i))
			}
			return nil
		}))
		checktest.OK(t, name+": repeating a cancellation", addTo(t.Context(), c.lists[0], entry(1), nil))
		next := entry(-1)
		next.limit = tc.next
		err := addTo(t.Context(), c.lists[0], next, func(_ context.Context, mark string) bool { return strings.HasSuffix(mark, tc.over) })
		var dropped []int
		for i := range tc.n {
			if c.of(entry(i).Tree) == nil {
				dropped = append(dropped, i)
			}
		}
		if !errors.Is(err, tc.want) || !slices.Equal(dropped, tc.dropped) || (c.of(next.Tree) != nil) != (err == nil) {
			t.Errorf("%s: addTo() = %v, and drops %v; want %v and %v", name, err, dropped, tc.want, tc.dropped)
		}
	}
}

func TestCustomersLeaveEachOtherRoomForCancellations(t *testing.T) {
	var l list
	backend := limit{Places: []string{"q/*"}, Plans: []string{"basic"}, Customer: "*"}
	next := func(customer string) cancellation {
		return cancellation{fmt.Sprintf("%020d", len(l.Trees)), time.Now().UnixMilli(), backend, customer}
	}
	var got []int
	for _, greedy := range []string{"eve", "mallory", "trudy", "oscar"} {
		before := len(l.Trees)
		for l.inTheWayOf(next(greedy)) == nil {
			for range 20 {
				l.Trees = append(l.Trees, next(greedy))
			}
		}
		got = append(got, len(l.Trees)-before)
	}
	if got[0] != maxOfLimit || got[3] < 100 || l.inTheWayOf(next("acme")) != nil {
		t.Errorf("the greedy customers have %v entries, and %d are in the way of another", got, len(l.inTheWayOf(next("acme"))))
	}
}

func TestOnlyALaterReplayStaysDead(t *testing.T) {
	mark, at := tree.Name("tree"), time.Unix(1000, 5e8)
	c := newList(t)
	c.byMark.Store(&map[string][]cancellation{mark: {{mark, at.UnixMilli(), limit{Places: []string{"other"}}, ""},
		{Tree: mark, At: at.UnixMilli()}}})
	for _, tc := range []struct {
		replays []string
		sent    int64
		want    verdict
	}{{nil, 1001, stop}, {[]string{"1"}, 999, stop}, {[]string{"1"}, 1000, keepDead}} {
		h := drivers.Header{abi.HeaderParent: {"p"}, tree.RootHeader: {mark}, abi.HeaderReplays: tc.replays}
		checktest.Equal(t, fmt.Sprintf("verdict() of %+v", tc),
			c.verdict("q", &drivers.Delivery{Headers: h, EnqueuedAt: time.Unix(tc.sent, 0)}), tc.want)
	}
}

func TestCancellationByAFastClockDeletesNoLetter(t *testing.T) {
	mark, c := tree.Name("tree"), newList(t)
	c.byMark.Store(&map[string][]cancellation{mark: {{Tree: mark, At: time.Now().Add(time.Hour).UnixMilli()}}})
	h := drivers.Header{abi.HeaderParent: {"p"}, tree.RootHeader: {mark}, abi.HeaderReplays: {"1"}}
	checktest.Equal(t, "verdict()", c.verdict("q", &drivers.Delivery{Headers: h, EnqueuedAt: time.Now()}), keepDead)
}

func TestLimitsAreEqualOnlyInAllParts(t *testing.T) {
	all := []limit{{}, {Places: []string{"q"}}, {Plans: []string{"basic"}}, {Customer: "acme"}}
	for i, a := range all {
		for k, b := range all {
			checktest.Equal(t, fmt.Sprintf("%+v equals %+v", a, b), a.equals(b), i == k)
		}
	}
}

func TestSearchForRoomSkipsWhatItHasSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var trees Trees // which could not look at a tree
		checktest.Equal(t, "has() at first", trees.staying.has("seen"), false)
		trees.staying.add("seen")
		time.Sleep(searchAgain)
		checktest.Equal(t, "isOver()", trees.isOver(t.Context(), "seen"), false)
		time.Sleep(time.Second)
		checktest.Equal(t, "has() later", trees.staying.has("seen"), false)
	})
}
