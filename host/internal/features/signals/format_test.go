package signals

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

func storedPage(t *testing.T, b *book, key string) string {
	t.Helper()
	return string(checktest.Must(b.bucket.Get(t.Context(), []byte(key)))(t))
}

// Never change these bytes.
func TestFormat1(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := twoHosts(t)[0]
		const before = `{"number":205,"traces":` +
			`[{"at":"2000-01-01T00:00:00Z","name":"a","sender":"s","client":"c","waiting":2,"waited":["m"]}`
		checktest.OK(t, "Put()", b.bucket.Put(t.Context(), []byte("q"), []byte(before+"]}"), 0))
		checktest.OK(t, "add()", b.add(t.Context(), Trace{At: time.Now().UTC(), Name: "b"}))
		checktest.Equal(t, "the page", storedPage(t, b, "q"),
			before+`,{"at":"2000-01-01T00:00:00Z","name":"b","sender":"","waiting":0,"waited":null}]}`)
		checktest.Equal(t, "the key of its copy", b.keyOf(205), "q/5")

		for _, text := range []string{`{"format":2}`, "{"} {
			checktest.OK(t, "Put()", b.bucket.Put(t.Context(), []byte("q"), []byte(text), 0))
			checktest.Equal(t, "add() and each() fail for "+text,
				[]bool{b.add(t.Context(), Trace{}) != nil, b.each(t.Context(), nil) != nil}, []bool{true, true})
			checktest.Equal(t, "the page afterwards", storedPage(t, b, "q"), text)
		}
	})
}

func TestPageIsFullByItsBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const frame = len(`{"number":0,"traces":[{"at":"2000-01-01T00:00:00Z","name":"","sender":"","waiting":0,"waited":null}]}`)
		for size, want := range map[int]string{32<<10 - 1: `{"number":0,`, 32 << 10: `{"number":1,`} {
			b := twoHosts(t)[0]
			for _, name := range []string{strings.Repeat("n", size-frame), "next"} {
				checktest.OK(t, "add()", b.add(t.Context(), Trace{At: time.Now().UTC(), Name: name}))
			}
			checktest.Equal(t, "the newest page", storedPage(t, b, "q")[:len(want)], want)
			checktest.Equal(t, "the traces", len(names(t, b)), 2)
		}
	})
}

func TestTracesLastThirtyDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := twoHosts(t)[0]
		for _, name := range []string{"old", "new"} {
			checktest.OK(t, "add()", b.add(t.Context(), Trace{At: time.Now(), Name: name}))
			time.Sleep(15 * 24 * time.Hour)
		}
		checktest.Equal(t, "the traces", names(t, b), []string{"new", "old"})
		time.Sleep(time.Second)
		checktest.Equal(t, "the traces a second later", names(t, b), []string{"new"})
	})
}

// slowCopies takes a second for each read, and refuses the copies of full pages.
type slowCopies struct {
	cas.ReadBucket
	reads int
}

func (b *slowCopies) Get(ctx context.Context, key []byte) ([]byte, error) {
	b.reads++
	time.Sleep(time.Second)
	return b.ReadBucket.Get(ctx, key)
}

func (*slowCopies) Put(context.Context, []byte, []byte, time.Duration) error { return drivers.ErrQuota }

func TestWaitingTracesShareAWriteAndItsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := twoHosts(t)[0]
		slow := &slowCopies{ReadBucket: b.bucket}
		b.bucket = slow
		var adding sync.WaitGroup
		var refused atomic.Int32
		for range 1 + 3*pageTraces {
			adding.Go(func() {
				if errors.Is(b.add(t.Context(), Trace{At: time.Now()}), drivers.ErrQuota) {
					refused.Add(1)
				}
			})
			synctest.Wait()
		}
		adding.Wait()
		checktest.Equal(t, "the reads, the refusals and the traces",
			[]int{slow.reads, int(refused.Load()), len(names(t, b))}, []int{3, 150, 51})
	})
}
