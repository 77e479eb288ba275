package compile

import (
	"context"
	"errors"
	"log/slog"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// A module of a few kilobytes can keep the compiler busy for hours, or make it use more memory than the machine
// has. So another process loads a new module first, under limits, and leaves the compiled code in the cache. This
// process then loads the module too: that is known to be harmless, and the code comes from the cache.

// Processes starts and keeps compiler processes. An idle process is kept for a while, because starting one
// takes longer than compiling a small module.
type Processes struct {
	// Free is sysmem.Free. Tests change it.
	Free func() uint64
	// Runs must be set before the first module is compiled.
	Runs Runs

	room   *semaphore.Weighted // see makeRoom
	start  func() *exec.Cmd    // nil: modules are compiled in this process only
	cache  *codecache.Cache
	logger *slog.Logger

	mu     sync.Mutex
	idle   []*compiler
	trying map[string]chan struct{} // by the key of a trial; closed when it ends
	closed bool
}

// NewProcesses returns processes that start makes. Each must call Serve. If start is nil, there are none.
func NewProcesses(start func() *exec.Cmd, cache *codecache.Cache, logger *slog.Logger) *Processes {
	return &Processes{
		Free: sysmem.Free, room: semaphore.NewWeighted(wholeRoom), start: start, cache: cache, logger: logger,
		trying: map[string]chan struct{}{},
	}
}

// Settings are the handler's settings that loading a module depends on.
type Settings struct {
	Job           string // for the log
	Function      string
	CallDepth     int
	Level         rewrite.Level
	Memory        uint64        // of an instance
	CompileMemory uint64        // of the process
	CompileTime   time.Duration // its processor time

	flatten bool // the process only flattens the module
}

// compilerIdle is how long a compiler process waits for another module before it is ended.
const compilerIdle = 5 * time.Second

// MinMemory is the memory that a compiler process needs even for small modules.
const MinMemory = 64 << 20

// exhausted are the errors of a system that has no room for another process at the moment.
var exhausted = []error{syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE}

// patience is how long a compilation may take on a busy machine, given the limit on its processor time.
func patience(limit time.Duration) time.Duration { return time.Minute + 10*limit }

// refusal explains why a module that went over a limit is not tried again. It is nil if the limits were raised.
func refusal(t codecache.Trial, memory uint64, cfg Settings) error {
	const where = "under [limits] or its [handlers.JOB]"
	switch {
	case t.Memory > 0 && t.Memory+t.Memory/2 >= memory && memory < cfg.CompileMemory: // free memory varies
		r := check.RefuseOverLimit(startfail.CompileMemory,
			"compiling it takes more than %s of memory, which is all that this machine can spare now "+
				"(compile_memory allows %s); give the machine or container more memory",
			bytesize.Text(t.Memory), bytesize.Text(cfg.CompileMemory))
		r.Temporary = true
		return r
	case t.Memory > 0 && t.Memory >= memory:
		return check.RefuseOverLimit(startfail.CompileMemory,
			"compiling it takes more than %s of memory; if you trust the module, raise compile_memory %s",
			bytesize.Text(memory), where)
	case t.Time > 0 && t.Time >= cfg.CompileTime:
		return check.RefuseOverLimit(startfail.CompileTime,
			"compiling it takes more than %s of processor time; if you trust the module, raise compile_time %s",
			cfg.CompileTime, where)
	}
	return nil
}

// tryLevels returns the level at which this process may compile a module. A module that is refused at cfg.Level gets a
// second trial without the optimizer. That one has the full limits again, so that the optimizer never locks a module out.
// But Go's code costs more without the optimizer, so a second trial would only delay the refusal of a large module.
//
// metered is the key of the metered module, which another cache may have.
func (c *Processes) tryLevels(ctx context.Context, core []byte, metered string, cfg Settings) (rewrite.Level, error) {
	first := c.try(ctx, core, metered, cfg)
	if _, refused := errors.AsType[*check.Refusal](first); !refused || cfg.Level == rewrite.Unchanged {
		return cfg.Level, first
	}
	if cfg.Level == rewrite.GoCode && sizeExplains(rewrite.SizesOf(core), cfg) {
		return cfg.Level, first
	}
	cfg.Level = rewrite.Unchanged
	err := c.try(ctx, core, metered, cfg)
	if err == nil {
		c.logger.Warn("could not optimize a module, running it as it is", logkey.Job, cfg.Job, logkey.Error, first)
	}
	return cfg.Level, err
}

// try loads a new module in another process, unless it has been tried before. It returns a *check.Refusal if the
// module exceeds a limit, or ctx's error. It leaves all other faults of the module for this process to find.
func (c *Processes) try(ctx context.Context, core []byte, metered string, cfg Settings) error {
	if c.start == nil {
		return nil
	}
	key := codecache.TrialKey(core, cfg.CallDepth, cfg.Level)
	t, known := c.cache.Trial(key)
	if (known && t.Entry != "") || c.cache.Borrow(key, metered, core, cfg.Level) {
		return nil
	}
	return c.tryAgain(ctx, key, t, core, cfg)
}

// passed reports whether the module of a trial may be loaded in this process without another trial.
func (c *Processes) passed(trial string) bool {
	t, known := c.cache.Trial(trial)
	return c.start == nil || (known && t.Entry != "")
}

// tryAgain gives a module to another process, unless the earlier trial t shows that it would exceed a limit. If the module
// needs more memory than was expected and was free, it gets a second trial with the memory of the host's runs.
func (c *Processes) tryAgain(ctx context.Context, key string, t codecache.Trial, core []byte, cfg Settings) error {
	next, err := c.tryOnce(ctx, key, t, core, cfg)
	if err != nil && t.Memory == 0 && next.Memory > 0 && c.runsCouldHelp(next, cfg) {
		_, err = c.tryOnce(ctx, key, next, core, cfg)
	}
	return err
}

// tryOnce returns the trial that it has made, if any.
func (c *Processes) tryOnce(ctx context.Context, key string, earlier codecache.Trial, core []byte, cfg Settings) (codecache.Trial, error) {
	memory, leave, err := c.makeRoom(ctx, core, earlier, cfg)
	if err != nil {
		return codecache.Trial{}, err
	}
	defer leave()
	if err := refusal(earlier, memory, cfg); err != nil {
		return codecache.Trial{}, err
	}
	t, err := c.load(ctx, core, cfg, memory)
	if err != nil {
		return codecache.Trial{}, err
	}
	if t != (codecache.Trial{}) {
		c.cache.SetTrial(key, t)
	}
	return t, refusal(t, memory, cfg)
}

// load loads a module in a compiler process that may use the given memory. The trial is empty if there is nothing to
// record: no process can be started, or the compiled code is not in the cache.
func (c *Processes) load(ctx context.Context, core []byte, cfg Settings, memory uint64) (codecache.Trial, error) {
	p, err := c.take()
	switch {
	case err == nil:
	case errors.Is(err, ErrClosed):
		return codecache.Trial{}, err
	case slices.ContainsFunc(exhausted, func(cause error) bool { return errors.Is(err, cause) }):
		return codecache.Trial{}, check.RefuseForNow("could not start a process for compiling it: %v", err)
	default: // this system allows no processes
		c.logger.Warn("could not start a process for compiling, compiling in this one without limits", logkey.Error, err)
		return codecache.Trial{}, nil
	}
	limited, cancel := context.WithTimeout(ctx, patience(cfg.CompileTime))
	defer cancel()
	got, err := p.load(limited, order{
		Size: len(core), Flatten: cfg.flatten, Function: cfg.Function, CallDepth: cfg.CallDepth, Level: cfg.Level,
		Memory: cfg.Memory, CompileMemory: memory, CompileTime: cfg.CompileTime,
	}, core)
	switch {
	case err == nil && got == loaded:
		entry, err := c.cache.Adopt(p.dir)
		if err != nil {
			c.logger.Warn("could not move compiled code to the cache, compiling again", logkey.Error, err)
		}
		c.put(p)
		return codecache.Trial{Entry: entry}, nil
	case err == nil && got == overMemory:
		return codecache.Trial{Memory: memory}, nil
	case err == nil:
		return codecache.Trial{Time: cfg.CompileTime}, nil
	case ctx.Err() != nil:
		return codecache.Trial{}, ctx.Err()
	case limited.Err() != nil:
		return codecache.Trial{}, check.RefuseForNow("compiling it did not end within %s; this machine may be too busy",
			patience(cfg.CompileTime))
	case p.idle != nil: // the process ended while it was idle
		return c.load(ctx, core, cfg, memory)
	case p.lackedThreads():
		return codecache.Trial{}, check.RefuseForNow("the process that compiled it has reached the system's limit on threads")
	case p.killed():
		return codecache.Trial{}, check.RefuseForNow(
			"the process that compiled it was killed; the machine may be out of memory: %v", err)
	}
	return codecache.Trial{}, check.Refuse("the compiler fails on it: %v", err)
}

// take returns an idle compiler, or starts one.
func (c *Processes) take() (*compiler, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrClosed
	}
	if n := len(c.idle); n > 0 {
		p := c.idle[n-1]
		c.idle = c.idle[:n-1]
		p.idle.Stop()
		return p, nil
	}
	return startCompiler(c.start(), c.cache)
}

// put keeps a compiler for the next module, and ends it after compilerIdle.
func (c *Processes) put(p *compiler) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		p.end()
		return
	}
	c.idle = append(c.idle, p)
	p.idle = time.AfterFunc(compilerIdle, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for i, other := range c.idle {
			if other == p {
				c.idle = append(c.idle[:i:i], c.idle[i+1:]...)
				p.end()
				return
			}
		}
	})
}

// Close ends the idle processes. The others end after their module. Close may be called twice.
func (c *Processes) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.endIdleLocked()
}

// endIdle ends the idle processes, which still hold the memory of their last module.
func (c *Processes) endIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endIdleLocked()
}

func (c *Processes) endIdleLocked() {
	for _, p := range c.idle {
		p.idle.Stop()
		p.end()
	}
	c.idle = nil
}
