package compile

import (
	"bufio"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// order asks a compiler process to load a module. The module's bytes follow it.
type order struct {
	Size          int
	Flatten       bool   // only flatten it
	Dir           string // for compiled code
	Function      string
	CallDepth     int
	Level         rewrite.Level
	Memory        uint64
	CompileMemory uint64
	CompileTime   time.Duration
}

// reply is the byte with which the process answers.
type reply byte

const (
	loaded     reply = iota + 1 // within the limits; the module may still have other faults
	overMemory                  // the process ends
	overTime                    // the process ends
)

// watchEvery is how often a compiler process checks its memory and processor time. Between two checks it can
// allocate some ten megabytes more.
const watchEvery = 5 * time.Millisecond

// Loader loads a module as the host will, with dir as its code cache.
type Loader func(core []byte, dir string, s Settings)

// Serve runs in one of the Processes. It reads modules from in and loads them, one after another, until in ends.
func Serve(in io.Reader, out io.Writer, load Loader) error {
	lowerPriority()
	debug.SetGCPercent(400) // if memory is short, the limit in serve makes the collector run sooner
	r := bufio.NewReader(in)
	orders := gob.NewDecoder(r)
	for {
		var o order
		if err := orders.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read what to compile: %w", err)
		}
		core := make([]byte, o.Size)
		if _, err := io.ReadFull(r, core); err != nil {
			return fmt.Errorf("read what to compile: %w", err)
		}
		// In another goroutine, because this one must notice the end of in.
		go o.serve(core, out, load)
	}
}

// serve loads a module and answers. If the module goes over a limit, serve ends the process.
func (o order) serve(core []byte, out io.Writer, load Loader) {
	answer := func(r reply) {
		if _, err := out.Write([]byte{byte(r)}); err != nil || r != loaded {
			os.Exit(1)
		}
	}
	debug.SetMemoryLimit(int64(o.CompileMemory - o.CompileMemory/8)) // collect garbage before it counts
	watched := func(step func([]byte, Loader) reply) {
		debug.FreeOSMemory() // what came before does not count
		done := make(chan struct{})
		var watching sync.WaitGroup
		watching.Go(func() {
			if r := o.watch(done); r != loaded {
				answer(r)
			}
		})
		if r := step(core, load); r != loaded {
			answer(r)
		}
		close(done)
		watching.Wait()
	}
	if o.Flatten {
		load = func(wasm []byte, dir string, _ Settings) { codecache.FlattenInto(dir, wasm) }
	} else if len(core) >= largeCode {
		watched(o.foresee)
	}
	watched(o.try)
	answer(loaded)
}

// try loads the whole module. The caller watches the limits meanwhile.
func (o order) try(core []byte, load Loader) reply {
	took := o.time(load, core)
	// After this trial the host itself reads and checks the module, and nothing can stop it there. For most
	// modules that takes little time. If it may take long, load the module again, now with its code in the
	// cache, and measure.
	short := o.CompileTime / 5
	if o.Dir != "" && took > short && o.time(load, core) > short {
		return overTime
	}
	return loaded
}

// time loads the module, and returns the processor time used.
func (o order) time(load Loader, core []byte) time.Duration {
	began := ProcessorTime()
	load(core, o.Dir, Settings{Function: o.Function, CallDepth: o.CallDepth, Level: o.Level, Memory: o.Memory})
	return ProcessorTime() - began
}

// watch returns the limit that was exceeded, or loaded once done is closed.
func (o order) watch(done <-chan struct{}) reply {
	began := ProcessorTime()
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		switch {
		case sysmem.Runtime() > o.CompileMemory:
			return overMemory
		case ProcessorTime()-began > o.CompileTime:
			return overTime
		}
		select {
		case <-done:
			return loaded
		case <-tick.C:
		}
	}
}
