package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/draws"
	"github.com/guesthand/guesthand/host/engine/internal/gorandom"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
	"github.com/guesthand/guesthand/host/logkey"
)

// drawing follows the random numbers of a start whose memory may become an image. Other runs have none.
type drawing struct {
	*draws.Log
	again func(*draws.Log, func(memory []byte)) error
	found *randomness // for the first image of this start
	late  bool        // a twin has used up Config.StartTimeout
}

func (m *Module) newDrawing(ctx context.Context) *drawing {
	d := &drawing{Log: new(draws.Log)}
	d.again = func(log *draws.Log, see func([]byte)) error {
		err := m.startTwin(ctx, log, see)
		d.late = errors.Is(err, errLateTwin)
		return err
	}
	return d
}

var errLateTwin = errors.New("a start with other random numbers takes longer than start_timeout; raise it")

// missesImage reports whether only a lack of time has cost an image from which other hosts begin durable runs. Without it,
// those would go on with other random numbers.
func (d *drawing) missesImage(cfg *Config) bool {
	return d.late && cfg.Durable && cfg.RandomAtStart != nil
}

// startTwin starts an instance only to see its memory. A start reaches nothing outside but the log.
func (m *Module) startTwin(ctx context.Context, log *draws.Log, see func(memory []byte)) error {
	c := Call{Input: Input{Logger: slog.New(slog.DiscardHandler)}}
	defer context.AfterFunc(ctx, func() { c.Stop(abi.Cancelled) })()
	c.prepare(m)
	c.run.tape = tape.Starting((*runner)(&c), m.cfg.Origin)
	c.run.drawing = &drawing{Log: log}
	inst, end := m.start(&c)
	c.finish()
	if end.Cause == abi.Timeout {
		return errLateTwin
	}
	if inst == nil {
		return fmt.Errorf("a start with other random numbers has failed: %s", m.scrub.String(end.Text))
	}
	defer inst.close()
	see(wholeMemory(inst.guest))
	return nil
}

func wholeMemory(memory api.Memory) []byte {
	all, _ := memory.Read(0, memory.Size()) // is in range
	return all
}

// goStack returns a function that copies the top of a Go guest's stack. Go's first global is its stack pointer.
func (m *Module) goStack(mod api.Module) func() []byte {
	const size = 4 << 10
	return func() []byte {
		if len(m.code.Globals) == 0 {
			return nil
		}
		memory := wholeMemory(mod.Memory())
		stack := memory[min(mod.ExportedGlobal(m.code.Globals[0]).Get(), uint64(len(memory))):]
		return bytes.Clone(stack[:min(size, len(stack))])
	}
}

// randomness says what must differ between the messages that begin with one image. Scripts see to that themselves.
type randomness struct {
	runtime  *gorandom.Generators // nil unless the guest is Go
	packages *gorandom.Renewal    // nil unless they have random numbers too
	// drawn is true if released hosts start an instance for each message instead. Their stored runs need that.
	drawn bool
}

// random examines the memory of a started instance. The error names something that would be the same in every message.
func (r *run) random(inst *instance, memory []byte) (found randomness, err error) {
	d, allowed := r.drawing, r.m.cfg.RandomAtStart
	defer d.Trim()
	if d.Overflow {
		return found, fmt.Errorf("it draws random numbers over %d times while starting; draw them in the handler", len(d.Draws))
	}
	// Reused instances count on from the image, so even a time or a number of math/rand may be the prefix of their ids.
	if r.m.reuse && (r.readClock || r.readShared) && !r.watched && !slices.Contains(allowed, draws.Unnamed) {
		return found, fmt.Errorf("the host cannot see whether its start keeps a time or a random number; "+
			"if no message makes an id from one, add %q to random_at_start", draws.Unnamed)
	}
	if len(d.Draws) > 0 && d.Draws[0].Site == nil && len(d.Draws[0].Bytes) == len(gorandom.Seed{}) {
		found.runtime, err = gorandom.Find(memory, gorandom.Seed(d.Draws[0].Bytes))
	}
	switch {
	case err != nil && (d.found != nil || !errors.Is(err, gorandom.ErrNotGo)):
		return found, err
	case found.runtime == nil:
		return randomness{drawn: len(d.Draws) > 0}, r.refuseShared()
	case d.found != nil:
		found.packages, err = d.found.packages.After(memory, d.found.runtime, found.runtime)
	default:
		start := gorandom.Start{Memory: memory, Runtime: found.runtime, Log: d.Log, Allowed: allowed,
			Files: inst.files.started.Size() > 0, Again: d.again}
		found.packages, err = start.Renewal()
		d.found = &found
	}
	found.drawn = found.packages != nil && found.packages.Needed
	return found, err
}

// refuseShared is for a guest in whose memory the host can renew nothing.
func (r *run) refuseShared() error {
	var sites []draws.Site
	for _, d := range r.drawing.Draws {
		sites = append(sites, d.Site)
	}
	if err := draws.Refuse(sites, r.m.cfg.RandomAtStart); err != nil {
		return err
	}
	if r.readClock { // guests may also make random numbers from the time
		return errors.New("it reads the clock while starting, and messages would share what it made of that")
	}
	return nil
}

// reseeds reports whether runs find other random numbers than on released hosts.
func (r *randomness) reseeds() bool { return r.drawn || r.packages != nil }

// renew gives an instance new random numbers.
func (r *randomness) renew(memory api.Memory, t *tape.Tape) {
	if r.runtime != nil {
		r.runtime.Reseed(memory, t.Random())
	}
	if r.packages != nil && t.Reseeded() {
		r.packages.Apply(wholeMemory(memory), t.Random())
	}
}

// adoptRandomness decides whether new runs are reseeded, and warns of what they lack. The caller holds mu.
func (m *Module) adoptRandomness(r *randomness) {
	m.reseeds = r.reseeds()
	if r.runtime != nil && !r.runtime.SeedsSelect() {
		m.engine.logger.Warn("this version of Go is unknown to the host, so select makes the same choices in every message; "+
			"upgrade guesthand, or build the module with an older Go", logkey.Job, m.cfg.Job)
	}
	// A released host could not go on with such a journal. It refuses the key, so the key shows that none is left.
	if r.reseeds() && m.cfg.Durable && m.cfg.RandomAtStart == nil {
		m.reseeds = false
		effect := "a generator from rand.NewPCG repeats its numbers in every message"
		if r.drawn {
			effect = "every message must start an instance"
		}
		m.info.InstancesWhy = effect + ", so that older hosts can go on with its durable run; " +
			"when all hosts are upgraded, set random_at_start = []"
		m.engine.logger.Warn(m.info.InstancesWhy, logkey.Job, m.cfg.Job)
	}
}

// Reseeds reports whether a new durable run has RunStart.Reseeded.
func (m *Module) Reseeds() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.reseeds
}

// needsOwnStart reports whether the run repeats one that has started its instance, with its own random numbers.
func (c *Call) needsOwnStart(inst *instance) bool {
	return inst != nil && inst.snapshot != nil && inst.snapshot.random.drawn && !c.run.tape.Reseeded()
}

// startInstead replaces an instance from the image with a started one, which takes over its reserved memory.
func (m *Module) startInstead(c *Call, old *instance) (*instance, abi.End) {
	select {
	case m.starts <- struct{}{}:
		defer func() { <-m.starts }()
	case <-c.Done():
	}
	inst, end := m.start(c)
	if inst != nil {
		inst.memory.reserved, old.memory.reserved = old.memory.reserved, inst.memory.reserved
	}
	old.close()
	return inst, end
}
