package natsdriver

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/chans"
)

// scope is what all parts of one queue share: the connection, the configuration, and whether the queue is still open.
// It refers to none of the parts.
type scope struct {
	d   *Driver
	o   drivers.QueueOptions
	n   names // the setup may fill in the subject; afterwards the names do not change
	log *slog.Logger
	// named are the parts that the settings name.
	named namedParts
	// anchor is the subject of the queue's anchor (see anchor.go), or "" if the queue cannot have an anchor.
	anchor string
	// isLevel is true if this queue reads the priority high or low on behalf of a main queue.
	isLevel bool
	// levelsOpen is true once a main queue has opened its priorities high and low. The part priorities writes it.
	levelsOpen atomic.Bool
	// inc identifies the current stream and consumer. It is nil until the first setup has ended, and is replaced
	// whenever the consumer is set up again.
	inc atomic.Pointer[incarnation]

	lastTrouble atomic.Pointer[time.Time] // see noteTrouble

	closing atomic.Bool   // true from the beginning of Close
	done    chan struct{} // closed when the queue has stopped receiving
}

// incarnation identifies a stream and its consumer. Both may be deleted and made again under the same names.
type incarnation struct {
	stream, consumer int64 // when the stream and the consumer were created, in Unix ns
	// birth is the birth mark: first deliveries up to this sequence may have a tally.
	birth  uint64
	server string // the id of the server process
	// onDisk is a sequence up to which the messages are known to be on the disk; see beforeRun.
	onDisk atomic.Uint64
}

// mayConfigure reports whether this queue may change the settings of streams and consumers that guesthand created
// earlier.
func (sc *scope) mayConfigure() bool { return sc.o.Create && !sc.o.SendOnly && !sc.o.KeepSettings }

// mayHaveLevels reports whether the queue can have priorities, which requires the default names. The queues that the
// driver opens for a level or for subqueues have other names.
func (sc *scope) mayHaveLevels() bool {
	return cmp.Or(sc.o.Names[nameStream], sc.o.Names[nameSubject], sc.o.Names[nameConsumer]) == ""
}

// sharesStream reports whether the consumers of several priority levels read the queue's stream.
func (sc *scope) sharesStream() bool { return sc.isLevel || sc.levelsOpen.Load() }

func (sc *scope) isDone() bool { return chans.Closed(sc.done) }
