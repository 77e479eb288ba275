package engine

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/guesthand/guesthand/host/engine/internal/sysmem"
	"github.com/guesthand/guesthand/host/engine/rewrite"
	"github.com/guesthand/guesthand/host/logkey"
)

// A module of a few kilobytes can keep the compiler busy for hours, or make it use more memory than the machine
// has. So if Options.Compiler is set, another process loads a new module first, under limits, and leaves the
// compiled code in the cache. This process then loads the module too: that is known to be harmless, and the
// code comes from the cache.

// compilers starts and keeps compiler processes. An idle process is kept for a while, because starting one
// takes longer than compiling a small module.
type compilers struct {
	start  func() *exec.Cmd // nil: modules are compiled in this process only
	cache  *codeCache
	logger *slog.Logger

	mu     sync.Mutex
	idle   []*compiler
	closed bool
}

// compilerIdle is how long a compiler process waits for another module before it is ended.
const compilerIdle = 5 * time.Second

// minCompileMemory is the memory that a compiler process needs even for small modules.
const minCompileMemory = 64 << 20

// freeShare: one compilation may use a third of the free memory. At most two run at a time, and the host's own
// runs need the rest.
const freeShare = 3

// exhausted are the errors of a system that has no room for another process at the moment.
var exhausted = []error{syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE}

// patience is how long a compilation may take on a busy machine, given the limit on its processor time.
func patience(limit time.Duration) time.Duration { return time.Minute + 10*limit }

// refusal explains why a module that went over a limit is not tried again. It is nil if the limits were raised.
func (t trial) refusal(memory uint64, cfg Config) error {
	switch {
	case t.Memory > 0 && t.Memory+t.Memory/2 >= memory && memory < cfg.CompileMemory: // free memory varies
		return refuseForNow("compiling it takes more than %s of memory, which is all that this machine can spare now "+
			"(compile_memory allows %s); give the machine or container more memory",
			sizeText(t.Memory), sizeText(cfg.CompileMemory))
	case t.Memory > 0 && t.Memory >= memory:
		return refuse("compiling it takes more than %s of memory; if you trust the module, raise compile_memory "+
			"under [limits] or its [handlers.JOB]", sizeText(memory))
	case t.Time > 0 && t.Time >= cfg.CompileTime:
		return refuse("compiling it takes more than %s of processor time; if you trust the module, raise compile_time "+
			"under [limits] or its [handlers.JOB]", cfg.CompileTime)
	}
	return nil
}

// try loads a new module in another process, unless it has been tried before. It returns a *RefusedError if the
// module exceeds a limit, or ctx's error. It leaves all other faults of the module for this process to find.
func (c *compilers) try(ctx context.Context, wasm []byte, cfg Config) error {
	if c.start == nil || checkHeader(wasm) != nil {
		return nil
	}
	core, _, err := rewrite.Strip(wasm)
	if err != nil {
		return nil // Load reports it
	}
	key := trialKey(core, cfg)
	memory := max(minCompileMemory, min(cfg.CompileMemory, sysmem.Free()/freeShare))
	if t, ok := c.cache.trial(key); ok {
		if err := t.refusal(memory, cfg); err != nil || t.Entry != "" {
			return err
		}
	}
	t, err := c.load(ctx, core, cfg, memory)
	if err != nil {
		return err
	}
	if t != (trial{}) {
		c.cache.setTrial(key, t)
	}
	return t.refusal(memory, cfg)
}

// load loads a module in a compiler process that may use the given memory. The trial is empty if there is nothing to
// record: no process can be started, or the compiled code is not in the cache.
func (c *compilers) load(ctx context.Context, core []byte, cfg Config, memory uint64) (trial, error) {
	p, err := c.take()
	switch {
	case err == nil:
	case errors.Is(err, errClosed):
		return trial{}, err
	case slices.ContainsFunc(exhausted, func(cause error) bool { return errors.Is(err, cause) }):
		return trial{}, refuseForNow("could not start a process for compiling it: %v", err)
	default: // this system allows no processes
		c.logger.Warn("could not start a process for compiling, compiling in this one without limits", logkey.Error, err)
		return trial{}, nil
	}
	limited, cancel := context.WithTimeout(ctx, patience(cfg.CompileTime))
	defer cancel()
	got, err := p.load(limited, order{
		Size: len(core), Function: cfg.Function, CallDepth: cfg.CallDepth,
		Memory: cfg.Memory, CompileMemory: memory, CompileTime: cfg.CompileTime,
	}, core)
	switch {
	case err == nil && got == loaded:
		entry, err := c.cache.adopt(p.dir)
		if err != nil {
			c.logger.Warn("could not move compiled code to the cache, compiling again", logkey.Error, err)
		}
		c.put(p)
		return trial{Entry: entry}, nil
	case err == nil && got == overMemory:
		return trial{Memory: memory}, nil
	case err == nil:
		return trial{Time: cfg.CompileTime}, nil
	case ctx.Err() != nil:
		return trial{}, ctx.Err()
	case limited.Err() != nil:
		return trial{}, refuseForNow("compiling it did not end within %s; this machine may be too busy",
			patience(cfg.CompileTime))
	case p.idle != nil: // the process ended while it was idle
		return c.load(ctx, core, cfg, memory)
	case p.killed():
		return trial{}, refuseForNow("the process that compiled it was killed; the machine may be out of memory: %v", err)
	}
	return trial{}, refuse("the compiler fails on it: %v", err)
}

// take returns an idle compiler, or starts one.
func (c *compilers) take() (*compiler, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errClosed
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
func (c *compilers) put(p *compiler) {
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

func (c *compilers) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, p := range c.idle {
		p.idle.Stop()
		p.end()
	}
	c.idle = nil
}

// compiler is a process that compiles modules. It ends when its standard input is closed, and therefore also
// when this process ends.
type compiler struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	orders *gob.Encoder // writes to in
	out    io.Reader
	talk   talk
	dir    string      // where the process leaves compiled code; "" if the cache cannot be written to
	idle   *time.Timer // ends the process if no other module comes; nil before the first module is done

	cache *codeCache // the cache of this process
}

// talk keeps the first 4 KiB that a process writes to its standard error, where Go explains a crash.
type talk struct{ bytes.Buffer }

func (t *talk) Write(b []byte) (int, error) {
	t.Buffer.Write(b[:min(len(b), max(0, 4096-t.Len()))])
	return len(b), nil
}

func startCompiler(cmd *exec.Cmd, cache *codeCache) (*compiler, error) {
	p := &compiler{cmd: cmd, dir: cache.tempDir(), cache: cache}
	cmd.Stderr = &p.talk
	var err error
	if p.in, err = cmd.StdinPipe(); err == nil {
		p.out, err = cmd.StdoutPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cache.removeAll(p.dir)
		return nil, err
	}
	p.orders = gob.NewEncoder(p.in)
	return p, nil
}

// load makes the process load a module. Unless the reply is loaded, the process has ended.
func (p *compiler) load(ctx context.Context, o order, core []byte) (reply, error) {
	defer context.AfterFunc(ctx, func() { _ = p.cmd.Process.Kill() })() // an error means that it has already ended
	o.Dir = p.dir
	var got [1]byte
	err := p.orders.Encode(o)
	if err == nil {
		_, err = p.in.Write(core)
	}
	if err == nil {
		_, err = io.ReadFull(p.out, got[:])
	}
	if err == nil && reply(got[0]) == loaded {
		return loaded, nil
	}
	p.end()
	if err == nil {
		return reply(got[0]), nil
	}
	if why := firstLine(p.talk.String()); why != "" {
		return 0, errors.New(why)
	}
	return 0, fmt.Errorf("its process ended with %s", p.cmd.ProcessState)
}

// killed reports whether a signal ended the process. Call it only after end.
func (p *compiler) killed() bool {
	state := p.cmd.ProcessState // nil if the system does not report how processes end
	return state != nil && !state.Exited()
}

// end ends the process and removes what it left.
func (p *compiler) end() {
	// Both errors can be ignored: load has already reported what is wrong with the process.
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
	p.cache.removeAll(p.dir)
}
