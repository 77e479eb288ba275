package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/check"
	"github.com/guesthand/guesthand/host/engine/internal/samples"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
)

// warming makes a warm image: one that is taken after the samples have run. All messages see what the samples have left. So
// each sample then runs from both images, and nothing outside may be able to tell these twins apart.
type warming struct {
	m          *Module
	samples    []samples.Sample
	cold, warm stage
	clock      time.Time // the guest's

	// premises are the answers that the warm image has kept from the samples.
	premises map[samples.Question]capability.Premise
	info     WarmInfo
}

// warmRuns is after how many runs an interpreter has adapted its code. Each sample runs at least twice.
const warmRuns = 8

// settleExport lets a runtime collect its garbage before the image is taken. Otherwise each message might.
const settleExport = "guesthand_settle"

// run leaves the warm image in w.warm, also after an error.
func (w *warming) run(ctx context.Context) error {
	rounds := max(2, warmRuns/len(w.samples))
	w.setClock(rounds)
	var err error
	if w.info.Cold, err = w.measure(ctx, &w.cold, "when it is replayed"); err != nil {
		return err
	}
	if cfg := w.m.cfg; len(cfg.Secrets) > 0 && !cfg.SecretsAtStart {
		return errors.New("the samples would bring the handler's secrets into the image; set secrets_at_start = true to allow that")
	}
	if w.warm.snap, err = w.takeImage(ctx, rounds); err != nil {
		return err
	}
	for _, s := range w.samples {
		if err := w.compare(ctx, &s, "", s.Record(w.clock, w.m.cfg.Timeout)); err != nil {
			return err
		}
		const later = 400*24*time.Hour + time.Hour + time.Minute + time.Second // each part of a date changes
		other := s.Record(w.clock.Add(later), w.m.cfg.Timeout)
		other.ID, other.Queue = "00000000-0000-7000-8000-000000000000", "later"
		other.Tally.Failures, other.MaxAttempts = 1, other.MaxAttempts+1
		if err := w.compare(ctx, &s, " as another message, 400 days later", other); err != nil {
			return err
		}
	}
	if w.info.Warm, err = w.measure(ctx, &w.warm, "when it is warm"); err == nil && !samples.Differ(w.samples) {
		return errors.New("it takes two samples that succeed and have different payloads")
	}
	return err
}

// setClock chooses the samples' own time, so that their tokens never expire. But the rounds must end in the past: generators
// of ordered ids only count up until the clock has passed the latest time that they have seen.
func (w *warming) setClock(rounds int) {
	w.clock = time.Now().Round(0).Add(-time.Second)
	for _, s := range w.samples {
		w.clock = w.clock.Add(-2 * time.Duration(rounds) * s.Took)
	}
	if began := w.samples[0].Began; began.Before(w.clock) {
		w.clock = began
	}
}

// measure returns the mean time of the samples. Of each it takes the best run, because the first ones fetch their pages.
func (w *warming) measure(ctx context.Context, on *stage, when string) (time.Duration, error) {
	best := make([]time.Duration, len(w.samples))
	for n := range max(len(best), warmRuns) {
		i := n % len(best)
		r, err := on.rehearse(ctx, w.samples[i].Record(w.clock, w.m.cfg.Timeout))
		if err != nil {
			return 0, err
		}
		if fault := r.fault(); fault != "" {
			return 0, fmt.Errorf("%s, sample %q %s", when, w.samples[i].Name, fault)
		}
		if best[i] == 0 || r.took < best[i] {
			best[i] = r.took
		}
	}
	var sum time.Duration
	for _, took := range best {
		sum += took
	}
	return sum / time.Duration(len(best)), nil
}

// takeImage runs the samples in one memory, and returns its snapshot.
func (w *warming) takeImage(ctx context.Context, rounds int) (*snapshot, error) {
	from := *w.cold.snap
	from.random = randomness{} // Go's generators can only be found again by the seed of the start
	from.kept = map[*capability.Kind]capability.Cloner{}
	on := stage{m: w.m, snap: &from}
	if err := on.open(); err != nil {
		return nil, err
	}
	defer on.close()
	if w.m.reportsUnfinished {
		on.inst.unfinished = on.inst.mod.ExportedFunction(check.UnfinishedExport)
	}
	for n := range rounds * len(w.samples) {
		if err := w.advance(ctx, on.inst, &w.samples[n%len(w.samples)]); err != nil {
			return nil, err
		}
	}
	if w.clock.After(time.Now()) {
		return nil, errors.New("the samples sleep much longer than when they were recorded")
	}
	if err := w.settle(ctx, on.inst); err != nil {
		return nil, err
	}
	for kind, kept := range on.inst.kept {
		if own, ok := (*kept).(capability.Cloner); ok {
			from.kept[kind] = own
		} else if *kept != nil {
			return nil, fmt.Errorf("an image cannot keep what the samples have left of %s", kind.Name)
		}
	}
	s, err := w.m.snapshot(on.inst, &run{m: w.m, startUse: from.use})
	if err != nil {
		return nil, fmt.Errorf("after the samples, %w", err)
	}
	s.taken, s.kept = from.taken, from.kept
	s.lastID, s.lastFD = from.lastID, from.lastFD
	return s, nil
}

// advance runs a sample, and lets the instance's snapshot go on from where that has ended.
func (w *warming) advance(ctx context.Context, inst *instance, s *samples.Sample) error {
	record := s.Record(w.clock, w.m.cfg.Timeout)
	record.Seed = tape.NewOrigin().Seed
	r, err := w.m.rehearse(ctx, inst, record)
	switch {
	case err != nil:
		return err
	case r.fault() != "":
		return fmt.Errorf("after other runs in the same memory, sample %q %s", s.Name, r.fault())
	case r.leaves != "":
		return fmt.Errorf("sample %q leaves %s; end that before the handler returns", s.Name, r.leaves)
	case !inst.files.end():
		return errors.New(w.m.memoryText())
	}
	next := r.ended.Add(time.Millisecond)
	inst.snapshot.taken.Clock += int64(next.Sub(w.clock))
	inst.snapshot.lastID, inst.snapshot.lastFD = inst.lastID, inst.files.lastFD
	w.clock = next
	return nil
}

func (w *warming) settle(ctx context.Context, inst *instance) error {
	settle := inst.mod.ExportedFunction(settleExport)
	if settle == nil {
		return nil
	}
	record := new(samples.Sample).Record(w.clock, w.m.cfg.Timeout)
	record.Seed = tape.NewOrigin().Seed
	c := w.m.rehearsalCall(&record, new(tape.Rehearsal))
	defer context.AfterFunc(ctx, func() { c.Stop(abi.Cancelled) })()
	c.run.starting = true // so it can make no calls
	c.run.function, c.run.files = settle, &inst.files
	c.run.tape.Enter(c.run.deadline, &inst.snapshot.taken)
	_, err := settle.Call(c.guestContext())
	if stopped := c.finish(); err != nil {
		return errors.New(settleExport + ": " + c.failed(inst, err, stopped).Text)
	}
	return nil
}

// compare runs a record from both images. how says in what it differs from its sample.
func (w *warming) compare(ctx context.Context, s *samples.Sample, how string, record tape.Record) error {
	difference, err := samples.Compare(func(seed int) (_, _ *samples.Trace, err error) {
		record.Seed = []byte{byte(seed)}
		cold, err := w.cold.rehearse(ctx, record)
		if err != nil {
			return nil, nil, err
		}
		if cold.guessed && how != "" { // the warm image may know the true answer from another sample
			return &cold.Trace, &cold.Trace, nil
		}
		warm, err := w.warm.rehearse(ctx, record)
		if err != nil {
			return nil, nil, err
		}
		for question, premise := range cold.Asides {
			if _, again := warm.Asides[question]; !again && premise != nil {
				w.premises[question] = premise
			}
		}
		return &cold.Trace, &warm.Trace, nil
	})
	if difference != "" {
		return fmt.Errorf("the handler keeps something from earlier messages: for sample %q%s, a warm run %s", s.Name, how, difference)
	}
	return err
}

// vary compares the twins of messages that differ from the samples.
func (w *warming) vary(ctx context.Context) error {
	isPremise := func(c *capability.Call) bool {
		for q := range w.premises {
			if q.Name == c.Name && q.Target == c.Target {
				return true
			}
		}
		return false
	}
	for _, v := range samples.Vary(w.samples, isPremise) {
		if err := w.compare(ctx, &v.Sample, " "+v.Change, v.Record(w.clock, w.m.cfg.Timeout)); err != nil {
			return err
		}
	}
	return nil
}

// close frees the warm image too, unless the module has taken it.
func (w *warming) close() {
	w.cold.close()
	w.warm.close()
	if w.warm.snap != nil {
		w.warm.snap.image.Free()
	}
}
