package gorandom

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"math/rand/v2"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
)

// Start is a Go guest that has started.
type Start struct {
	Memory  []byte
	Runtime *Generators
	Log     *draws.Log // its first draw is the runtime's
	Allowed []string   // the draws that messages may share
	Files   bool       // it has left files in /tmp, where copies cannot be followed
	// Again starts another instance with a twin's Log. see may change its memory.
	Again func(log *draws.Log, see func(memory []byte)) error
}

// Renewal says how to give a message its own random values in place of those that packages have taken during the start.
type Renewal struct {
	// Needed is false if stored runs may have used the image without the Renewal, as hosts up to 0.8.0 do.
	Needed bool

	generators []generator
	ahead      []span
	machines   []span
	copies     []copied
	drawn      int // bytes
}

// Renewal returns nil if only the runtime has random numbers. The error names the draws that cannot be renewed.
func (s *Start) Renewal() (*Renewal, error) {
	table := findSymbols(s.Memory)
	sources, dead := findLagged(s.Memory)
	r := &Renewal{Needed: dead || len(sources) > 0 || len(s.Runtime.others) > 0 || len(s.Log.Draws) > 1}
	if err := s.sort(r, slices.Concat(sources, s.Runtime.others, findPCG(table))); err != nil {
		return nil, err
	}
	if !r.Needed && len(r.generators) == 0 {
		return nil, nil
	}
	shared, err := s.follow(r, table)
	if err != nil {
		return nil, err
	}
	for _, g := range r.generators {
		if g.used(s.Memory) { // what it gave may be the beginning of each id
			shared = append(shared, g.seededBy(table, s.Memory, s.Log))
		}
	}
	r.ahead = findAhead(s.Memory, r.generators)
	r.machines = findMachines(table)
	return r, draws.Refuse(shared, s.Allowed)
}

// sort tells the generators with a fixed seed from the others.
func (s *Start) sort(r *Renewal, all []generator) error {
	if len(all) == 0 {
		return nil
	}
	if len(all) > maxGenerators {
		return errTooMany
	}
	return s.Again(draws.Stranger(), func(stranger []byte) {
		for _, g := range all {
			if g.fixed(s.Memory, stranger) {
				s.Runtime.fixed = append(s.Runtime.fixed, g)
			} else {
				r.generators = append(r.generators, g)
			}
		}
	})
}

// maxSuspects is for how many sites the start is repeated, to name the right one.
const maxSuspects = 16

// follow finds the copies of the bytes from crypto/rand. If that fails, it returns the sites to blame.
func (s *Start) follow(r *Renewal, table symbols) (blamed []draws.Site, err error) {
	var chosen []int
	var sites []draws.Site
	bySite := map[string][]int{}
	for n, d := range s.Log.Draws {
		r.drawn += len(d.Bytes)
		switch site := table.site(d.Stack); {
		case n == 0 || site.AllowedBy(s.Allowed):
		case d.Bytes == nil || s.Files:
			blamed = append(blamed, site)
		default:
			chosen = append(chosen, n)
			if bySite[site.String()] == nil {
				sites = append(sites, site)
			}
			bySite[site.String()] = append(bySite[site.String()], n)
		}
	}
	if len(chosen) == 0 || blamed != nil {
		return blamed, nil
	}
	r.copies, err = s.findCopies(chosen, r.generators, twins)
	if !errors.Is(err, errComputed) {
		return nil, err
	}
	if len(sites) == 1 || len(sites) > maxSuspects {
		return sites, nil
	}
	for _, site := range sites {
		if _, err := s.findCopies(bySite[site.String()], r.generators, fewTwins); errors.Is(err, errComputed) {
			blamed = append(blamed, site)
		} else if err != nil {
			return nil, err
		}
	}
	if blamed == nil {
		return sites, nil
	}
	return blamed, nil
}

// findMachines finds the machine's id of rs/xid. All guests have the same host name and process id. That leaves only the 24
// bits of the counter, which would repeat within a few thousand messages.
func findMachines(s symbols) (found []span) {
	if s.address("github.com/rs/xid.init") == 0 {
		return nil
	}
	const size = 3
	id := sha256.Sum256([]byte("wasip1"))
	for at := uint64(0); at < uint64(len(s.view)) && len(found) < maxGenerators; at += 8 {
		if s.word(at+8) == size && s.word(at+16) == size && bytes.HasPrefix(s.from(s.word(at)), id[:size]) {
			found = append(found, span{uint32(s.word(at)), uint32(s.word(at)) + size})
		}
	}
	return found
}

// After returns the Renewal for the same memory after it has served messages. r may be nil. A generator that a run has
// made cannot be seeded again: it may be dead, and its memory may belong to another object.
func (r *Renewal) After(memory []byte, atStart, runtime *Generators) (*Renewal, error) {
	var next Renewal
	if r != nil {
		next = *r
	}
	if len(next.copies) > 0 {
		return nil, errors.New("it keeps bytes from crypto/rand since its start, which cannot be renewed after a run")
	}
	sources, _ := findLagged(memory)
	known := next.generators
	next.generators = nil
	for _, g := range slices.Concat(sources, runtime.others, findPCG(findSymbols(memory))) {
		if slices.Contains(known, g) {
			next.generators = append(next.generators, g)
		} else if !slices.Contains(atStart.fixed, g) {
			return nil, errors.New("a run leaves a random generator behind, whose numbers messages would share; make it at the start")
		}
	}
	if r == nil {
		return nil, nil
	}
	next.ahead = findAhead(memory, next.generators)
	return &next, nil
}

// Apply writes new random values into an instance's memory. Stored runs depend on the order in which it takes them.
func (r *Renewal) Apply(memory []byte, source io.Reader) {
	var seed [32]byte
	io.ReadFull(source, seed[:]) //nolint:errcheck // neither source fails
	stream := rand.NewChaCha8(seed)
	fill := func(b []byte) { stream.Read(b) } //nolint:errcheck // never fails
	drawn := make([]byte, r.drawn)
	fill(drawn)
	for _, c := range r.copies {
		memory[c.at] = forms[c.form](drawn[c.from])
	}
	for _, g := range r.generators {
		fill(g.seed().of(memory))
		if g.kind == chacha8 {
			exhaust(memory[g.at+chachaSeed:])
		}
	}
	for _, s := range r.machines {
		fill(s.of(memory))
	}
	for _, s := range r.ahead {
		clear(s.of(memory))
	}
}
