// Package profiles adds up the samples of a handler, and writes them as tables and in the format of pprof.
package profiles

import (
	"cmp"
	"encoding/binary"
	"io"

	"github.com/google/pprof/profile"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// maxStacks is the most different stacks that a profile keeps whole. Of others it keeps the innermost call.
const maxStacks = 100_000

// Profile has the time of each stack.
type Profile struct {
	pprof     profile.Profile
	frames    []engine.ProfileFrame // in the order of pprof.Location
	locations map[engine.ProfileFrame]*profile.Location
	functions map[engine.ProfileFrame]*profile.Function // the keys have no Line
	stacks    map[string]*profile.Sample
}

// The values of a sample.
const cpu, waiting = 0, 1

// New returns an empty profile of a module.
func New(module string) *Profile {
	return &Profile{
		pprof: profile.Profile{
			SampleType: []*profile.ValueType{
				cpu:     {Type: "cpu", Unit: "nanoseconds"},
				waiting: {Type: "waiting", Unit: "nanoseconds"},
			},
			DefaultSampleType: "cpu",
			PeriodType:        &profile.ValueType{Type: "cpu", Unit: "nanoseconds"},
			Mapping:           []*profile.Mapping{{ID: 1, File: module, HasFunctions: true, HasFilenames: true, HasLineNumbers: true}},
		},
		locations: map[engine.ProfileFrame]*profile.Location{},
		functions: map[engine.ProfileFrame]*profile.Function{},
		stacks:    map[string]*profile.Sample{},
	}
}

// Add adds a sample.
func (p *Profile) Add(s engine.ProfileSample) {
	if len(s.Stack) == 0 {
		s.Stack = []engine.ProfileFrame{{Function: interpreter}}
	}
	var key []byte
	stack := make([]*profile.Location, len(s.Stack))
	for i, f := range s.Stack {
		stack[i] = p.location(f)
		key = binary.AppendUvarint(key, stack[i].ID)
	}
	sum := p.stacks[string(key)]
	if sum == nil && len(p.stacks) >= maxStacks && len(stack) > 1 {
		s.Stack = s.Stack[:1]
		p.Add(s)
		return
	}
	if sum == nil {
		sum = &profile.Sample{Location: stack, Value: make([]int64, len(p.pprof.SampleType))}
		p.stacks[string(key)] = sum
		p.pprof.Sample = append(p.pprof.Sample, sum)
	}
	sum.Value[cpu] += int64(s.CPU)
	sum.Value[waiting] += int64(s.Waiting)
}

func (p *Profile) location(f engine.ProfileFrame) *profile.Location {
	if l := p.locations[f]; l != nil {
		return l
	}
	l := &profile.Location{ID: uint64(len(p.frames) + 1), Mapping: p.pprof.Mapping[0],
		Line: []profile.Line{{Function: p.function(f), Line: int64(f.Line)}}}
	p.locations[f] = l
	p.frames = append(p.frames, f)
	p.pprof.Location = append(p.pprof.Location, l)
	return l
}

func (p *Profile) function(f engine.ProfileFrame) *profile.Function {
	f.Line = 0
	if p.functions[f] == nil {
		p.functions[f] = &profile.Function{ID: uint64(len(p.functions) + 1), Name: f.Function,
			Filename: cmp.Or(f.File, f.Package), StartLine: int64(f.First)}
		p.pprof.Function = append(p.pprof.Function, p.functions[f])
	}
	return p.functions[f]
}

// Write writes the profile for `go tool pprof`.
func (p *Profile) Write(w io.Writer) error { return p.pprof.Write(w) }
