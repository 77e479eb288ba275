package deadquota

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// broker has dead letters whose job is their holder. It fails the test if they exceed its own bounds.
type broker struct {
	queue // only the methods below are implemented
	t     *testing.T
	bound drivers.BucketSize
	bytes int64 // for all its data

	mu      sync.Mutex
	letters []drivers.DeadLetter
	added   int
}

func (b *broker) Info() drivers.Info { return drivers.Info{Caps: drivers.Caps{BrowseDead: true}} }

func (b *broker) BrokerBytes(context.Context) int64 { return b.bytes }

func (b *broker) DeadSize(context.Context) (drivers.BucketSize, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	size := b.bound
	for _, l := range b.letters {
		size.Keys++
		size.Bytes += int64(len(l.Payload) + 300)
	}
	if size.Keys > size.MaxKeys || (size.MaxBytes > 0 && size.Bytes > size.MaxBytes) {
		b.t.Errorf("the broker has %+v, so it would have dropped the oldest letters", size)
	}
	return size, nil
}

func (b *broker) ListDead(_ context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	rest := slices.DeleteFunc(slices.Clone(b.letters), func(l drivers.DeadLetter) bool { return l.Entry <= after })
	return rest[:min(len(rest), limit)], nil
}

func (b *broker) DropDead(_ context.Context, entry string) error {
	if b.remove(func(l drivers.DeadLetter) bool { return l.Entry == entry }) == nil {
		return drivers.ErrNotFound
	}
	return nil
}

func (b *broker) remove(chosen func(drivers.DeadLetter) bool) (removed []drivers.DeadLetter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.letters = slices.DeleteFunc(b.letters, func(l drivers.DeadLetter) bool {
		if chosen(l) {
			removed = append(removed, l)
		}
		return chosen(l)
	})
	return removed
}

func entryOf(n int) string { return strconv.Itoa(1_000_000 + n) }

// bury adds letters as fast as the gates of some hosts let them pass, and then lets each host look once more.
func (b *broker) bury(hosts []*room, holder string, n, size int) {
	b.t.Helper()
	payload := make([]byte, size)
	for i := range n {
		l, r := drivers.DeadLetter{Entry: entryOf(b.added), Job: holder, Payload: payload}, hosts[i%len(hosts)]
		if !r.admit(sizeOf(l), time.Time{}) {
			if err := r.look(b.t.Context(), b); err != nil || !r.admit(sizeOf(l), time.Time{}) {
				b.t.Fatalf("after a look with the error %v, the gate is closed", err)
			}
		}
		b.letters = append(b.letters, l)
		b.added++
	}
	var err error
	for _, r := range hosts {
		err = errors.Join(err, r.look(b.t.Context(), b))
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *broker) want(holder string, minimum, maximum int) {
	b.t.Helper()
	own := slices.DeleteFunc(slices.Clone(b.letters), func(l drivers.DeadLetter) bool { return l.Job != holder })
	if len(own) < minimum || len(own) > maximum {
		b.t.Errorf("%q has %d letters, want %d to %d", holder, len(own), minimum, maximum)
	}
}

func twoHosts(deadMax int) (hosts []*room) {
	for range 2 {
		hosts = append(hosts, newRoom(deadMax, nil, func(l drivers.DeadLetter) string { return l.Job }))
	}
	return hosts
}

func TestLargestHolderLosesItsOldest(t *testing.T) {
	for name, bound := range map[string]int{"the broker has spare room": 100 + dead.SpareLetters, "it has none": 100} {
		t.Run(name, func(t *testing.T) {
			b, hosts := &broker{t: t, bound: drivers.BucketSize{MaxKeys: bound}}, twoHosts(100)
			b.bury(hosts, "acme", 20, 10)
			b.bury(hosts, "", 5, 10)
			b.bury(hosts, "eve", 700, 10)
			b.want("acme", 20, 20)
			b.want("", 5, 5)
			b.want("eve", 50, 75)
			if got, want := b.letters[25].Entry, entryOf(b.added-len(b.letters[25:])); got != want {
				t.Errorf("eve's oldest letter is %s, want %s", got, want)
			}
		})
	}
}

func TestLargeLettersGiveWayToManySmallOnes(t *testing.T) {
	b, hosts := &broker{t: t, bound: drivers.BucketSize{MaxKeys: 1000 + dead.SpareLetters, MaxBytes: 8 << 20}}, twoHosts(1000)
	b.bury(hosts, "acme", 300, 10)
	b.bury(hosts, "eve", 100, 500<<10)
	b.want("acme", 300, 300)
	b.want("eve", 5, 8)
}

func TestReplayedLettersCountForNoCustomer(t *testing.T) {
	b, hosts := &broker{t: t, bound: drivers.BucketSize{MaxKeys: 100 + dead.SpareLetters}}, twoHosts(100)
	b.bury(hosts, "acme", 90, 10)
	b.remove(func(l drivers.DeadLetter) bool { return l.Entry >= entryOf(30) })
	b.bury(hosts, "eve", 80, 10)
	b.want("acme", 30, 30)
	b.want("eve", 70, 70)
}

// PostgreSQL can commit letters later than newer ones, which a host has read by then.
func TestLateLettersAreFound(t *testing.T) {
	b, hosts := &broker{t: t, bound: drivers.BucketSize{MaxKeys: 100 + dead.SpareLetters}}, twoHosts(100)
	b.bury(hosts, "acme", 40, 10)
	late := make([]drivers.DeadLetter, 200)
	for i := range late {
		late[i] = drivers.DeadLetter{Entry: entryOf(b.added), Job: "eve"}
		b.added++
	}
	b.bury(hosts, "eve", 20, 10)
	b.letters = slices.Insert(b.letters, 40, late...)
	b.bury(hosts, "eve", 1, 10)
	b.want("acme", 40, 40)
	b.want("eve", 60, 60)
}

func TestCustomersShareAnEighthOfTheBroker(t *testing.T) {
	b, hosts := &broker{t: t, bound: drivers.BucketSize{MaxKeys: 1000 + dead.SpareLetters}, bytes: 80 << 20}, twoHosts(1000)
	b.bury(hosts, "", 30, 1<<20)
	b.bury(hosts, "acme", 100, 10)
	b.bury(hosts, "acme", 9, 1<<20)
	b.remove(func(l drivers.DeadLetter) bool { return l.Job == "acme" && len(l.Payload) > 10 })
	b.bury(hosts, "eve", 100, 1<<20)
	b.want("", 30, 30)
	b.want("acme", 100, 100)
	b.want("eve", 8, 9)
}
