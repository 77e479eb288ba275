package profile

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/base/firstuse"
)

const (
	// firstStride is the number of yields between two samples of a Probe. It doubles after every perStride samples, so a long
	// run has hardly more of them than a short one.
	firstStride, perStride = 16, 64
	// longestStep is the most time between two yields that counts as computing. More is a wait, or the work of the host.
	longestStep = time.Millisecond
)

// Tally is how much a script has computed, and where. It counts yields, because the load of the machine does not change their
// number. The zero value is empty.
type Tally struct {
	yields   int
	computed time.Duration
	sites    map[site]int // yields
}

// Add adds another tally to t.
func (t *Tally) Add(other *Tally) {
	t.yields += other.yields
	t.computed += other.computed
	for s, n := range other.sites {
		t.count(s, n)
	}
}

func (t *Tally) count(s site, yields int) {
	if t.sites == nil {
		t.sites = map[site]int{}
	}
	t.sites[s] += yields
}

// Evident returns the time of the work that its stacks show to be first use, and the site with most of it. cpu is the
// processor time of the runs.
func (t *Tally) Evident(cpu time.Duration) (time.Duration, firstuse.Site) {
	evident := maps.Clone(t.sites)
	maps.DeleteFunc(evident, func(s site, _ int) bool { return !s.evident })
	yields := 0
	for _, n := range evident {
		yields += n
	}
	return t.timeOf(yields, cpu), largest(evident)
}

// Beyond is like Evident, for all the work that a later run in the same memory did not have.
func (t *Tally) Beyond(later *Tally, cpu time.Duration) (time.Duration, firstuse.Site) {
	saved := maps.Clone(t.sites)
	for s := range saved {
		saved[s] -= later.sites[s]
	}
	return t.timeOf(t.yields-later.yields, cpu), largest(saved)
}

func (t *Tally) timeOf(yields int, cpu time.Duration) time.Duration {
	if yields <= 0 || len(t.sites) == 0 {
		return 0
	}
	return time.Duration(float64(min(t.computed, cpu)) * float64(yields) / float64(t.yields))
}

func largest(sites map[site]int) firstuse.Site {
	if len(sites) == 0 {
		return firstuse.Site{}
	}
	return slices.MaxFunc(slices.Collect(maps.Keys(sites)), func(a, b site) int {
		return cmp.Or(cmp.Compare(sites[a], sites[b]), cmp.Compare(a.Place, b.Place), cmp.Compare(a.Cause, b.Cause))
	}).Site
}

// Probe makes the Tally of one run. Unlike a Sampler, it needs no listener, so a host can use it for a few runs.
type Probe struct {
	Tally
	memory   api.Memory
	describe api.Function
	left     time.Duration // for all further calls of describe, which may be hostile
	resumed  time.Time
	samples  int
	sampled  int // the yields up to the last sample
}

// NewProbe returns a probe for an instance, or nil unless the instance can describe its stack. The samples end when they have taken
// the time budget.
func NewProbe(mod api.Module, memory api.Memory, budget time.Duration) *Probe {
	describe := mod.ExportedFunction(stackExport)
	if describe == nil || memory == nil {
		return nil
	}
	return &Probe{memory: memory, describe: describe, left: budget, resumed: time.Now()}
}

// Yield must be called at each yield of the guest. call must enforce end and the guest's other limits.
func (p *Probe) Yield(call func(f api.Function, end time.Time) ([]uint64, error)) {
	now := time.Now()
	p.computed += min(now.Sub(p.resumed), longestStep)
	p.resumed = now
	p.yields++
	unsampled := p.yields - p.sampled
	if unsampled < firstStride<<(p.samples/perStride) || p.left <= 0 {
		return
	}
	// The interpreter may have been changing its frames. Then these yields belong to no site.
	if address, err := call(p.describe, now.Add(p.left)); err == nil && len(address) == 1 {
		all, _ := p.memory.Read(0, p.memory.Size()) // the range is right
		p.count(siteOf(parseStack(data(all).text(uint64(uint32(address[0]))))), unsampled)
	}
	p.samples++
	p.sampled = p.yields
	p.resumed = time.Now()
	p.left -= p.resumed.Sub(now)
}
