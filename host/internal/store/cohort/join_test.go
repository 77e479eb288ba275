package cohort_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

func TestJoinIndexListsMovedCohortsOnce(t *testing.T) {
	const moved, present = 300, 20 // the main shards have room for 200
	from, to := newWorld(t), newWorld(t)
	checktest.Equal(t, "HasOpen() of an empty store", to.host().HasOpen(t.Context()), false)
	for w, n := range map[*world]int{from: moved, to: present} {
		h := w.host()
		for i := range n {
			must(h.Open(t.Context(), cohort.ID(fmt.Sprint(n, i)), cohort.Settings{}, &cohort.Message{Queue: "q"}))
		}
	}
	checktest.Equal(t, "HasOpen()", to.host().HasOpen(t.Context()), true)
	each := func(w *world, prefix string, visit func(key, value []byte)) {
		keys, _, err := w.bucket.(drivers.KeyLister).ListKeys(t.Context(), []byte(prefix), "", drivers.MaxListed)
		checktest.OK(t, "ListKeys()", err)
		for _, key := range keys {
			visit(key, must(w.bucket.Get(t.Context(), key)))
		}
	}
	each(from, "", func(key, value []byte) {
		if err := to.bucket.Create(t.Context(), key, value, 0); !errors.Is(err, drivers.ErrExists) {
			checktest.OK(t, "Create()", err)
		}
	})
	checktest.OK(t, "JoinIndex()", cohort.JoinIndex(t.Context(), from.bucket.(cas.ReadBucket), to.bucket.(cas.ReadBucket)))
	listed := 0
	each(to, "index-", func(_, value []byte) { listed += bytes.Count(value, []byte(`"id"`)) })
	checktest.Equal(t, "the listed cohorts", listed, moved+present)
}
