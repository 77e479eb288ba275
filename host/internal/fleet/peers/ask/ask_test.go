package ask_test

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// broken is a bucket that cannot be read.
type broken struct {
	asktest.SwapBucket
	err error
}

func (b broken) Get(context.Context, []byte) ([]byte, error) { return nil, b.err }

func TestGatherAsksEachHostOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := asktest.Config()
		asked := time.Now()
		echo := func(q ask.Question) (any, error) { return []string{q.Queue, q.Now.Sub(asked).String()}, nil }
		p := asktest.Peers(t, c, map[string]asktest.Host{
			"echo": echo, "twice": asktest.Answers([]string{"twice"}), "half": asktest.Silent, "mute": asktest.Silent})
		add := func(name string, kind *drivers.Kind, bucket asktest.SwapBucket, hosts map[string]asktest.Host) {
			c.Brokers[name] = config.Broker{Kind: kind}
			p.Fleets[name] = asktest.Fleet(t, bucket, hosts)
		}
		shared := c.Brokers["b"].Kind
		add("second", shared, asktest.Bucket(t), map[string]asktest.Host{
			"twice": asktest.Answers([]string{"twice"}), "half": asktest.Answers([]string{"half"})})
		add("down", shared, broken{err: os.ErrDeadlineExceeded}, nil)
		add("unable", shared, broken{err: drivers.ErrUnsupported}, nil)
		add("without values", &drivers.Kind{}, broken{err: os.ErrInvalid}, nil)
		add("private", &drivers.Kind{Values: true, Alone: func(drivers.Settings) bool { return true }}, broken{err: os.ErrInvalid}, nil)

		all, err := ask.Gather[string](t.Context(), p, ask.Question{Queue: "q"})
		slices.Sort(all.Items)
		if want := []string{"0s", "half", "q", "twice"}; err != nil || !slices.Equal(all.Items, want) {
			t.Errorf("Gather() = %q, %v, want %q", all.Items, err, want)
		}
		if len(all.Silent) != 2 || all.Silent[0] != "mute" || !strings.HasPrefix(all.Silent[1], "the hosts at broker down: ") {
			t.Errorf("Silent = %q, want the host mute and the broker down", all.Silent)
		}
	})
}

func TestGatherRefusesAnAnswerOfAnotherType(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := asktest.Peers(t, asktest.Config(), map[string]asktest.Host{"odd": asktest.Answers(7)})
		_, err := ask.Gather[string](t.Context(), p, ask.Question{})
		if want := "the answer of host odd: "; err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("Gather() failed with %v, want %q", err, want)
		}
	})
}

func TestQueuesBelongToTheirBrokers(t *testing.T) {
	c := asktest.Config()
	c.Brokers["private"] = config.Broker{Kind: &drivers.Kind{Alone: func(drivers.Settings) bool { return true }}}
	c.Queues["own"] = config.Queue{Broker: "private"}
	p := asktest.Peers(t, c, nil)
	checktest.Equal(t, "the peers",
		[]bool{p.Of("q") == p.Fleets["b"], p.Alone("q"), p.Alone("own"), p.Applies("b", "q"), p.Applies("b", "own"), p.Applies("", "unknown")},
		[]bool{true, false, true, true, false, false})
}

func TestHereCorrectsOnlyAClockThatIsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		for _, c := range []struct{ asker, in, want time.Time }{
			{now.Add(time.Minute), now, now.Add(-65 * time.Second)},
			{now, now, now},
			{now.Add(-time.Minute), now, now},
			{now.Add(time.Minute), time.Time{}, time.Time{}},
		} {
			if got := (&ask.Question{Now: c.asker}).Here(c.in); !got.Equal(c.want) {
				t.Errorf("Here(%v) of a question from %v = %v, want %v", c.in, c.asker, got, c.want)
			}
		}
	})
}
