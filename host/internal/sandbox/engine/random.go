package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/gorandom"
)

// All messages that begin with one image share the random numbers that the start has drawn. This file finds those numbers
// in the memory. It replaces them for each message, or refuses the image.

// drawTracker follows the random numbers of a start whose memory may become an image.
type drawTracker struct {
	*draws.Log
	// controlStart starts the module again with other random numbers, and passes that instance's memory to the function
	// see. Comparing the two memories shows where the random numbers are kept.
	controlStart func(log *draws.Log, see func(memory []byte)) error
	controlLate  bool        // the latest control start has used up Config.StartTimeout
	cold         *randomness // what was found for the cold image; nil before that, and unless the guest is Go
}

var errSlowControlStart = errors.New("a start with other random numbers takes longer than start_timeout; raise it")

func newDrawTracker(ctx context.Context, m *Module) *drawTracker {
	d := &drawTracker{Log: new(draws.Log)}
	d.controlStart = func(log *draws.Log, see func([]byte)) error {
		err := controlStart(ctx, m, log, see)
		d.controlLate = errors.Is(err, errSlowControlStart) && !log.Halts()
		return err
	}
	return d
}

// locate returns the place of a draw, which counts from 1, or of draws.AtClock. It is nil if the module has no names.
func (d *drawTracker) locate(at int) (draws.Site, error) {
	log := d.Halting(at)
	err := d.controlStart(log, func([]byte) {})
	return log.HaltedIn, err
}

// refuses reports whether a script has named a draw that already rules an image out.
func (d *drawTracker) refuses(allowed []string) bool {
	return slices.ContainsFunc(d.Draws, func(draw draws.Draw) bool { return draw.Site != nil && !draw.Site.AllowedBy(allowed) })
}

// missesImage reports whether a durable handler has no image only because this host was too slow. Other hosts begin the
// handler's runs from an image, and this host would continue those runs with other random numbers.
func (d *drawTracker) missesImage(cfg *Config) bool {
	return d.controlLate && cfg.Durable
}

// controlStart starts an instance only to pass its memory to the function see. The extra start has no effect outside the
// host, because a start can reach nothing but the log.
func controlStart(ctx context.Context, m *Module, log *draws.Log, see func(memory []byte)) error {
	c := Call{Input: Input{Logger: slog.New(slog.DiscardHandler)}}
	inst, end := m.supply.startWithoutMessage(ctx, &c, &drawTracker{Log: log})
	if end.Cause == abi.Timeout {
		return errSlowControlStart
	}
	if inst == nil && log.Halts() {
		log.HaltedIn = c.run.ending.trap.Site()
		return nil
	}
	if inst == nil {
		return fmt.Errorf("a start with other random numbers has failed: %s", m.scrub.String(end.Text))
	}
	defer inst.lifecycle.Close()
	see(wholeMemory(inst.guest))
	return nil
}

func wholeMemory(memory api.Memory) []byte {
	all, _ := memory.Read(0, memory.Size()) // this range is always valid
	return all
}

// goStack returns a function that copies the top of a Go guest's stack. Go's first global is its stack pointer.
func (p *program) goStack(mod api.Module) func() []byte {
	const size = 4 << 10
	return func() []byte {
		if len(p.code.Globals) == 0 {
			return nil
		}
		memory := wholeMemory(mod.Memory())
		stack := memory[min(mod.ExportedGlobal(p.code.Globals[0]).Get(), uint64(len(memory))):]
		return bytes.Clone(stack[:min(size, len(stack))])
	}
}

// randomness says which parts of an image must get new random numbers for each message. The runtimes of scripts reseed
// themselves, so the host only does that for Go and Rust.
type randomness struct {
	runtime  *gorandom.Generators // the generators of Go's runtime; nil unless the guest is Go
	packages *gorandom.Renewal    // nil unless the guest's packages also keep random numbers
	hashKeys []uint32             // see draws.FindHashKeys
	// startedPerMessage is true if a stored run without RunStart.Reseeded has started an instance for itself, and so can
	// only be repeated in a newly started instance. Hosts up to 0.8.0 begin such runs.
	startedPerMessage bool
}

// findRandomness examines the memory of a started instance. The error names a value that would be the same in every message.
func findRandomness(inst *instance, start startReads, memory []byte) (found randomness, err error) {
	d := start.draws
	allowed := inst.m.cfg.RandomAtStart
	defer d.Trim()
	if d.Overflow {
		return found, fmt.Errorf("it draws random numbers over %d times while starting; draw them in the handler", len(d.Draws))
	}
	// Instances that messages share continue their counters from the image. So even a time, or a number from math/rand,
	// may become the common prefix of ids that should be unique.
	unobserved := (start.clock || start.timeOrSeed) && !start.reportsUse
	if inst.m.kind.SharesMemory && unobserved && !slices.Contains(allowed, draws.Unnamed) {
		return found, fmt.Errorf("the host cannot see whether its start keeps a time or a random number; "+
			"if no message makes an id from one, add %q to random_at_start", draws.Unnamed)
	}
	mayBeGo := len(d.Draws) > 0 && d.Draws[0].Site == nil && len(d.Draws[0].Bytes) == len(gorandom.Seed{})
	if mayBeGo {
		found.runtime, err = gorandom.Find(memory, gorandom.Seed(d.Draws[0].Bytes))
	}
	switch {
	case err != nil && (d.cold != nil || !errors.Is(err, gorandom.ErrNotGo)):
		return found, err
	case found.runtime == nil:
		found.startedPerMessage = len(d.Draws) > 0
		found.hashKeys, err = checkNothingShared(start, memory, &inst.m.cfg)
		return found, err
	case d.cold != nil:
		found.packages, err = d.cold.packages.After(memory, d.cold.runtime, found.runtime)
	default:
		goStart := gorandom.Start{Memory: memory, Runtime: found.runtime, Log: d.Log, Allowed: allowed,
			Files: inst.files.started.Size() > 0, Again: d.controlStart}
		found.packages, err = goStart.Renewal()
		d.cold = &found
	}
	found.startedPerMessage = found.packages != nil && found.packages.Needed
	return found, err
}

// checkNothingShared is for a guest that is not Go. It returns an error if the start has read the clock, or has drawn random
// numbers at a place that Config.RandomAtStart does not allow. Seeds of hash tables need no permission.
func checkNothingShared(start startReads, memory []byte, cfg *Config) (hashKeys []uint32, err error) {
	const mostExamined = 4 // each takes a start, and a search through the memory
	d := start.draws
	// A host of an earlier release may continue a durable run, and must come to the same image with the same random numbers.
	examines := !cfg.Durable && !slices.Contains(cfg.RandomAtStart, draws.Unnamed)
	var sites []draws.Site
	hasAHash := false
	for i := range d.Draws {
		draw := &d.Draws[i]
		if !examines || i >= mostExamined {
			sites = append(sites, draw.Site)
			continue
		}
		if hashKeys == nil {
			if hashKeys = draws.FindHashKeys(memory, *draw); hashKeys != nil {
				continue
			}
		}
		if draw.Site == nil {
			if draw.Site, err = d.locate(i + 1); err != nil {
				return nil, err
			}
		}
		if !hasAHash && draws.SeedsAHash(memory, *draw) {
			hasAHash = true
			continue
		}
		sites = append(sites, draw.Site)
	}
	if err := draws.Refuse(sites, cfg.RandomAtStart); err != nil || !start.clock {
		return hashKeys, err
	}
	reader := ""
	if site, _ := d.locate(draws.AtClock); site != nil { // the place only improves the text
		reader = " in " + site.String()
	}
	// Guests may also make random numbers from the time.
	return nil, fmt.Errorf("it reads the clock while starting%s, and messages would share what it made of that; read it in the handler", reader)
}

// reseed gives an instance's memory new random numbers.
func (r *randomness) reseed(memory api.Memory, rec *recording) {
	if r.runtime != nil {
		r.runtime.Reseed(memory, rec.random())
	}
	if r.packages != nil && rec.reseeded() {
		r.packages.Apply(wholeMemory(memory), rec.random())
	}
	for _, at := range r.hashKeys {
		io.ReadFull(rec.random(), wholeMemory(memory)[at:][:draws.HashKeysSize]) //nolint:errcheck // no source of a run fails
	}
}

// warn tells the operator of random numbers that reseed cannot replace.
func (r *randomness) warn(m *Module) {
	if r.runtime != nil && !r.runtime.SeedsSelect() {
		m.report.warn("this version of Go is unknown to the host, so select makes the same choices in every message; " +
			"upgrade guesthand, or build the module with an older Go")
	}
}
