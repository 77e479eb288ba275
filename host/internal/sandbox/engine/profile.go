package engine

import "github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"

type (
	// ProfileSample is a span of time that a guest has spent with the same call stack.
	ProfileSample = profile.Sample
	// ProfileFrame is one call of a ProfileSample's stack.
	ProfileFrame = profile.Frame
)

// Profiler returns a function that runs work, and meanwhile calls add for each sample of the module's call stack. The
// engine must have Options.Profile, and must run nothing else at that time.
func (m *Module) Profiler(add func(ProfileSample)) func(work func()) {
	p := m.program
	guest := &profile.Guest{Outline: &p.outline, Names: p.sections.names(), Shift: p.code.Shift}
	return func(work func()) { m.engine.sampler.Record(guest, add, work) }
}
