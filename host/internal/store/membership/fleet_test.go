package membership_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// counted counts the requests to a bucket.
type counted struct {
	drivers.Bucket
	n atomic.Int64
}

func (c *counted) Get(ctx context.Context, key []byte) ([]byte, error) {
	c.n.Add(1)
	return c.Bucket.Get(ctx, key)
}

func (c *counted) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	c.n.Add(1)
	if len(value) > 512<<10 {
		return drivers.ErrTooLarge
	}
	return c.Bucket.Put(ctx, key, value, ttl)
}

func (c *counted) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	c.n.Add(1)
	return c.Bucket.Create(ctx, key, value, ttl)
}

func (c *counted) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	c.n.Add(1)
	if len(value) > 512<<10 {
		return drivers.ErrTooLarge
	}
	return c.Bucket.(drivers.Replacer).Replace(ctx, key, old, value, ttl)
}

func openBucket(t *testing.T) drivers.Bucket {
	t.Helper()
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: membership.Bucket})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// member is a host of a test.
type member struct {
	*membership.Fleet
	requests *counted
	stop     func() // as after a signal
	kill     func() // its requests reach the broker no more

	mu    sync.Mutex
	state string
}

func (m *member) shared() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// severed is a bucket that does not answer once the host was killed.
type severed struct {
	drivers.Bucket
	dead context.Context
}

func (s severed) Get(ctx context.Context, key []byte) ([]byte, error) {
	if s.dead.Err() != nil {
		return nil, s.dead.Err()
	}
	return s.Bucket.Get(ctx, key)
}

func (s severed) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	if s.dead.Err() != nil {
		return s.dead.Err()
	}
	return s.Bucket.Put(ctx, key, value, ttl)
}

func (s severed) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	if s.dead.Err() != nil {
		return s.dead.Err()
	}
	return s.Bucket.Create(ctx, key, value, ttl)
}

func (s severed) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	if s.dead.Err() != nil {
		return s.dead.Err()
	}
	return s.Bucket.(drivers.Replacer).Replace(ctx, key, old, value, ttl)
}

func (s severed) Delete(ctx context.Context, key []byte) error {
	if s.dead.Err() != nil {
		return s.dead.Err()
	}
	return s.Bucket.Delete(ctx, key)
}

// join starts a host. It answers each question with the question and its name.
func join(t *testing.T, b drivers.Bucket, name string) *member {
	t.Helper()
	dead, kill := context.WithCancel(context.Background())
	m := &member{requests: &counted{Bucket: severed{b, dead}}}
	m.Fleet = membership.New(membership.Options{Bucket: m.requests, ID: name, Name: name, Logger: slog.New(slog.DiscardHandler),
		Entry: func() any { return map[string]string{"name": name} },
		Answer: func(_ context.Context, q json.RawMessage) (any, error) {
			var text string
			if err := json.Unmarshal(q, &text); err != nil || text == "fail" {
				return nil, errors.New("cannot")
			}
			return text + name, nil
		},
		Changed: func(state json.RawMessage) error {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.state = string(state)
			return nil
		}})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); m.Run(ctx) }()
	m.stop = func() { cancel(); <-done }
	m.kill = func() { kill(); m.stop() }
	t.Cleanup(m.stop)
	return m
}

// ask returns the answers, and the names of silent hosts.
func (m *member) ask(t *testing.T, question string) (values, silent []string) {
	t.Helper()
	answers, err := m.Ask(t.Context(), question)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range answers {
		if a.Value == nil {
			silent = append(silent, a.Name)
			continue
		}
		var v string
		if err := json.Unmarshal(a.Value, &v); err != nil {
			t.Fatal(err)
		}
		values = append(values, v)
	}
	slices.Sort(values)
	slices.Sort(silent)
	return values, silent
}

func TestHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openBucket(t)
		one, two, three := join(t, b, "1"), join(t, b, "2"), join(t, b, "3")
		time.Sleep(5 * time.Second)
		check := func(question, want, wantSilent string) {
			t.Helper()
			values, silent := one.ask(t, question)
			got := strings.Join(values, " ")
			if len(got) > 100 {
				got = "long"
			}
			if got != want || strings.Join(silent, " ") != wantSilent {
				t.Errorf("%.20s: got %s, silent %s; want %s, silent %s", question, got, silent, want, wantSilent)
			}
		}
		began := time.Now()
		check("a", "a2 a3", "")
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the first question took %s", took)
		}
		began = time.Now()
		check("b", "b2 b3", "")
		if took := time.Since(began); took > 500*time.Millisecond {
			t.Errorf("the second question took %s", took)
		}
		check("fail", "", "2 3")

		// A host that stops is gone at once, and one that was killed soon after.
		three.stop()
		check("c", "c2", "")
		two.kill()
		killed := time.Now()
		check("d", "", "2")
		time.Sleep(15*time.Second - time.Since(killed))
		check("e", "", "")

		join(t, b, "4")
		time.Sleep(2 * time.Second)
		check("f", "f4", "")
	})
}

// An answer may be larger than a value in a bucket.
func TestLongAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openBucket(t)
		one := join(t, b, "1")
		long := make([]byte, 4<<20)
		seed := uint32(1)
		for i := range long { // random letters, so that the answer does not shrink
			seed = seed*1664525 + 1013904223
			long[i] = 'A' + byte(seed>>24)%26
		}
		two := membership.New(membership.Options{Bucket: &counted{Bucket: b}, ID: "2", Name: "2", Logger: slog.New(slog.DiscardHandler),
			Entry:  func() any { return nil },
			Answer: func(context.Context, json.RawMessage) (any, error) { return string(long), nil }})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); two.Run(ctx) }()
		time.Sleep(3 * time.Second)
		if values, silent := one.ask(t, "all"); len(values) != 1 || values[0] != string(long) || silent != nil {
			t.Errorf("%d answers, silent %s", len(values), silent)
		}
		cancel()
		<-done
	})
}

// The state reaches all hosts within two seconds, also hosts that start later.
func TestState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openBucket(t)
		one, two := join(t, b, "1"), join(t, b, "2")
		time.Sleep(10 * time.Second)
		add := func(f *membership.Fleet) {
			t.Helper()
			err := f.Share(t.Context(), func(old json.RawMessage) (json.RawMessage, error) {
				return json.Marshal(strings.Trim(string(old), `"`) + "x")
			})
			if err != nil {
				t.Error(err)
			}
		}
		var adding sync.WaitGroup
		for range 10 {
			adding.Go(func() { add(one.Fleet) })
			adding.Go(func() { add(two.Fleet) })
		}
		adding.Wait()
		time.Sleep(2 * time.Second)
		want := `"` + strings.Repeat("x", 20) + `"`
		if one.shared() != want || two.shared() != want {
			t.Errorf("%s and %s, want %s", one.shared(), two.shared(), want)
		}
		one.kill()
		two.stop()
		three := join(t, b, "3")
		time.Sleep(time.Second)
		if three.shared() != want {
			t.Errorf("after a restart of all: %s", three.shared())
		}
	})
}

// A host that is slow to change the state does not undo what another one has changed meanwhile.
func TestSlowWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openBucket(t)
		one, two := join(t, b, "1"), join(t, b, "2")
		time.Sleep(time.Second)
		faster := func() {
			if err := two.Share(t.Context(), func(json.RawMessage) (json.RawMessage, error) { return json.RawMessage("40"), nil }); err != nil {
				t.Error(err)
			}
		}
		err := one.Share(t.Context(), func(state json.RawMessage) (json.RawMessage, error) {
			if faster != nil {
				faster()
				faster = nil
			}
			return append(state, '2'), nil
		})
		if err != nil || one.shared() != "402" {
			t.Errorf("%s, %v", one.shared(), err)
		}
	})
}

// An idle host makes less than one request a second.
func TestIdleHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openBucket(t)
		one, _ := join(t, b, "1"), join(t, b, "2")
		time.Sleep(time.Minute)
		before := one.requests.n.Load()
		time.Sleep(100 * time.Second)
		if n := one.requests.n.Load() - before; n >= 100 {
			t.Errorf("%d requests in 100 seconds", n)
		}
	})
}
