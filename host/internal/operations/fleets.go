package operations

import (
	"encoding/json"
	"fmt"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/restores"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// JoinFleets sets Peers, Lists and Boards, with a fleet for each broker at which queues keep values. f is the same for all, without
// buckets. changed gets the shared state of each, and is nil for a command.
func (o *Operations) JoinFleets(f membership.Options, changed func(broker string, s peers.State)) {
	c := o.Config()
	o.Peers = ask.Peers{Config: o.Config, Fleets: map[string]*membership.Fleet{}}
	o.Boards = map[string]*sharedlist.List[peers.State]{}
	o.Lists = sharedlist.Set{Bucket: o.hostsBucket, Data: c.Data, Log: o.Logger()}
	if changed != nil {
		o.Lists.RestoreCounter = o.newRestoreCounters()
	}
	for name := range c.Queues {
		broker := c.BucketBroker(name)
		if o.Boards[broker] != nil {
			continue
		}
		f.Bucket, f.Existing = o.hostsBucket(broker, false), nil
		if c.Brokers[broker].Alone() {
			f.Existing = o.hostsBucket(broker, true)
		}
		board := sharedlist.Options[peers.State]{Kind: peers.Board, Broker: broker, Changed: func(peers.State, bool) {}}
		f.Changed = func(state json.RawMessage) error { return o.noteState(broker, state) }
		if changed != nil {
			board.Changed = func(s peers.State, _ bool) { changed(broker, s) }
			f.Changed = func(json.RawMessage) error { o.Boards[broker].Wake(); return nil }
		}
		place := peers.NewPlace(f)
		board.Place = place
		o.Peers.Fleets[broker], o.Boards[broker] = place.Fleet, sharedlist.Open(&o.Lists, board)
	}
}

func (o *Operations) hostsBucket(broker string, existing bool) cas.ReadBucket {
	return o.Brokers.Bucket(broker, drivers.BucketOptions{Name: membership.Bucket, Existing: existing})
}

// newRestoreCounters returns sharedlist.Set.RestoreCounter. The host's own broker is restored only while the host is stopped, so it has none.
func (o *Operations) newRestoreCounters() func(broker string) *restores.Counter {
	all := map[string]*restores.Counter{}
	for name, b := range o.Config().Brokers {
		if !b.NeedsStore() && !b.Alone() {
			all[name] = restores.Open(o.hostsBucket(name, false), o.Lists.File(name, restores.Key), o.Logger().With(logkey.Broker, name))
		}
	}
	return func(broker string) *restores.Counter { return all[broker] }
}

// noteState takes each state that a command reads. A command has no earlier copy that could be newer.
func (o *Operations) noteState(broker string, state json.RawMessage) error {
	s, err := peers.Decode(state)
	if err != nil {
		return fmt.Errorf("broker %s: %w", broker, err)
	}
	o.sharedStates.Store(broker, s)
	return o.SharePauses(broker, s.Pauses)
}
