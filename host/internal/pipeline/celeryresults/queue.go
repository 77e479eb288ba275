package celeryresults

import (
	"log/slog"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Queue is an open queue, and what the host can do for its tasks.
type Queue struct {
	Name     string
	Driver   drivers.Queue
	Declared Declared
	// CancelIf cancels each message that this host holds and for which meant returns true.
	CancelIf func(meant func(*drivers.Delivery) bool)
	Log      *slog.Logger
}

// Declared returns the values that the handlers of a queue have declared for one of their application's settings.
type Declared func(name string) []string

// resultPrefix returns the global_keyprefix of the result backend.
func (d Declared) resultPrefix() string {
	if d == nil {
		return ""
	}
	if prefixes := d("celery.result_prefix"); len(prefixes) > 0 {
		return prefixes[0]
	}
	return ""
}

// visibilityTimeout returns the longest visibility_timeout of the applications, or 0.
func (d Declared) visibilityTimeout() (longest time.Duration) {
	for _, value := range d("celery.visibility_timeout") {
		if n, err := strconv.ParseFloat(value, 64); err == nil {
			longest = max(longest, time.Duration(min(n, 1e9)*float64(time.Second)))
		}
	}
	return longest
}

// restorer is a queue that restores the tasks of Celery's dead workers.
type restorer interface {
	UseVisibilityTimeout(func() time.Duration)
}

// Attach connects a queue's driver with the host. It must be called before messages run.
func (b *Backends) Attach(q Queue) {
	b.declared[q.Name] = q.Declared
	if r, ok := q.Driver.(restorer); ok {
		r.UseVisibilityTimeout(q.Declared.visibilityTimeout)
	}
	if control, ok := q.Driver.(drivers.TaskControl); ok {
		control.OnRevoke(func(r drivers.Revocation) { revoke(r, q, b.byQueue[q.Name]) })
	}
}
