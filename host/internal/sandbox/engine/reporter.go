package engine

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
	"github.com/guesthand/guesthand/host/internal/store/health"
)

// replacedEvery is the least time between two warnings that an instance of the same module was replaced.
const replacedEvery = time.Minute

// reporter tells the operator about a module: through the log, Module.Info, Module.Program and Module.Troubles.
type reporter struct {
	logger *slog.Logger
	job    string

	program         declared.Set
	troubles        health.Troubles
	warned          sync.Map // has the texts that warnOnce has logged
	replacedWarning rate.Sometimes
	lastReplaced    atomic.Pointer[string] // why an instance that messages share was last replaced; nil if none was

	mu   sync.Mutex
	info ModuleInfo
}

func newReporter(logger *slog.Logger, job string, info ModuleInfo) reporter {
	return reporter{logger: logger, job: job, info: info, replacedWarning: rate.Sometimes{Interval: replacedEvery}}
}

func (r *reporter) currentInfo() ModuleInfo {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.info
}

// updateInfo lets change edit the module's description. Callers of Module.Info share what the description points to, so
// change must replace those values and not edit them.
func (r *reporter) updateInfo(change func(*ModuleInfo)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.info)
}

// warn logs a warning with the module's job.
func (r *reporter) warn(text string, attrs ...any) {
	r.logger.Warn(text, append([]any{logkey.Job, r.job}, attrs...)...)
}

// warnOnce logs a warning, unless the module has logged the same text before.
func (r *reporter) warnOnce(text string, attrs ...any) {
	if _, again := r.warned.LoadOrStore(text, true); !again {
		r.warn(text, attrs...)
	}
}

// instanceReplaced reports why an instance that messages share cannot serve another message.
func (r *reporter) instanceReplaced(why string) {
	r.lastReplaced.Store(&why)
	r.replacedWarning.Do(func() { r.warn("an instance is replaced, see docs/handlers/instances.md", logkey.Reason, why) })
}

// workerLost reports why a worker instance has ended without an orderly stop.
func (r *reporter) workerLost(why string) {
	const text = "a worker instance was lost, and with it what it had buffered"
	r.lastReplaced.Store(&why)
	r.warn(text, logkey.Reason, why)
	r.troubles.Caught(text, why)
}

// listTroubles returns Module.Troubles. other is Module.otherInstances.
func (r *reporter) listTroubles(sharesMemory bool, other string) []health.Trouble {
	advice := r.whyInstancesStart(sharesMemory) + "; remove that cause"
	if other != "" {
		advice += ", or " + other
	}
	all := r.troubles.List()
	if t, ok := r.troubles.Starts.Trouble(advice); ok {
		all = append(all, t)
	}
	return all
}

// whyInstancesStart returns the likeliest reason why the module starts instances again and again.
func (r *reporter) whyInstancesStart(sharesMemory bool) string {
	if why := r.lastReplaced.Load(); why != nil {
		return "its instances are replaced (" + *why + ")"
	}
	if sharesMemory {
		return "its instances are replaced (the log and the failed runs say why, unless recycle is low)"
	}
	if why := r.currentInfo().NoImage; why != "" {
		return "it has no image (" + why + ")"
	}
	return "its image cannot be used (the log says why)"
}
