package sqsdriver

import (
	"errors"
	"fmt"
	"time"
)

// Keys of QueueOptions.Names.
//
// Deprecated: Kind.Names lists the keys.
const (
	NameQueue     = "queue"
	NameDeadQueue = "dead_queue"
)

// Validate reports options that cannot work.
//
// Deprecated: The host checks a broker's settings against Kind when it reads the configuration.
func (o Options) Validate() error {
	if o.Wait < 0 || o.Wait > 20*time.Second || o.Wait%time.Second != 0 {
		return fmt.Errorf("wait must be whole seconds up to 20, not %s", o.Wait)
	}
	if min(o.MaxDelay, o.MaxVisibility, o.CallTimeout) < 0 {
		return errors.New("none of MaxDelay, MaxVisibility and CallTimeout may be negative")
	}
	return nil
}
