package health

import (
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

const (
	// countEvery is how often the messages of a queue that receives nothing are counted, if its broker counts exactly.
	countEvery = 15 * time.Second
	// exactWait and roughWait are how long ready messages must stay away. Rough counts lag by up to a minute.
	exactWait = 2 * countEvery
	roughWait = 2 * time.Minute
	// countLife is how long a count says something about the present.
	countLife = time.Minute
)

// Demand is what a queue does at one moment.
type Demand struct {
	// Asks: the queue has room, is not paused, and waits for the broker.
	Asks bool
	// Received is how many deliveries it has got so far.
	Received uint64
	// Miscounted: the broker may count messages as ready that nobody should get now.
	Miscounted bool
	// Held: this host or another one may have messages of the queue.
	Held bool
}

// Intake tells whether a queue leaves ready messages at its broker. Receive waits in silence, so only the broker's counts
// tell an empty queue from one that hands out nothing. Its methods may be called concurrently.
type Intake struct {
	queue      string
	complaints *Complaints
	// A broker that can find a delayed message can also count them, and is cheap to ask. Others are asked only for people
	// and scrapes. One that cannot renew a lease does not know what is in flight, and counts all of that as ready.
	exact, lumped bool

	mu       sync.Mutex // guards what follows
	demand   Demand
	looked   time.Time
	fed      time.Time // the last delivery came after it
	starved  time.Time // since when the queue has asked in vain; zero if it does not
	asked    time.Time // for counts
	counted  time.Time
	ready    int       // at the last count
	waits    time.Time // since when all counts had ready messages, if the last one had
	standing time.Time // the same, with nothing that could keep them back; may be zero
}

// NewIntake returns the intake of a queue. complaints are those of its driver.
func NewIntake(queue string, caps drivers.Caps, complaints *Complaints) *Intake {
	return &Intake{queue: queue, complaints: complaints, exact: caps.FindDelayed, lumped: !caps.Renewable}
}

// Look tells the intake what the queue does now. Call it every few seconds, and before each other method.
func (in *Intake) Look(d Demand) {
	in.mu.Lock()
	defer in.mu.Unlock()
	now, fed := time.Now(), d.Received != in.demand.Received
	if fed {
		in.fed = in.looked
	}
	if fed || !d.Asks || d.Miscounted {
		in.starved, in.standing, in.ready = time.Time{}, time.Time{}, 0
	}
	if d.Asks && !d.Miscounted && in.starved.IsZero() {
		in.starved = now
	}
	in.demand, in.looked = d, now
}

// WantsCounts reports whether the caller should ask the broker for counts now.
func (in *Intake) WantsCounts() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.exact || in.starved.IsZero() || time.Since(in.starved) < countEvery || time.Since(in.asked) < countEvery {
		return false
	}
	in.asked = time.Now()
	return true
}

// Counted takes the counts that the broker has just given, whoever asked for them.
func (in *Intake) Counted(c drivers.Counts) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.starved.IsZero() {
		return
	}
	now, ready := time.Now(), c.Depth-c.InFlight-c.Delayed
	switch {
	case ready <= 0, in.lumped:
		in.standing = time.Time{}
	case c.InFlight > 0 && (in.demand.Held || !in.exact): // a broker may limit what is in flight, or keep an order
		in.standing = time.Time{}
	case in.standing.IsZero(), ready < in.ready && !in.exact: // somebody takes them
		in.standing = now
	}
	if in.ready <= 0 {
		in.waits = now
	}
	if now.Sub(in.asked) >= countEvery {
		in.asked = now
	}
	in.counted, in.ready = now, ready
}

// AppendStop appends a stop to all if the queue has room and ready messages, but gets none.
func (in *Intake) AppendStop(all []Stop) []Stop {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.ready <= 0 || time.Since(in.counted) > countLife {
		return all
	}
	wait := roughWait
	if in.exact {
		wait = exactWait
	}
	c := in.complaints.standing(in.queue, in.fed)
	stop := Stop{What: "has room, but receives none of its ready messages", Cause: c.text, Waiting: in.ready, Since: in.standing}
	if stop.Cause == "" {
		stop.Cause = "the broker hands out none, and names no reason"
	}
	blamed := clock.Later(c.first, in.starved)
	// Where counts are cheap, a second one shows that the message has not only just come.
	confirmed := !in.exact || in.counted.Sub(in.waits) >= countEvery
	switch {
	case !in.standing.IsZero() && in.counted.Sub(in.standing) >= wait:
	case c.failure && in.counted.Sub(blamed) >= exactWait && confirmed:
		stop.Since = blamed
	default:
		return all
	}
	return append(all, stop)
}
