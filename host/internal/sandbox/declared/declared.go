// Package declared keeps what a started program says about itself: its queues, its jobs and its periodic jobs. The adapters for
// other workers make these declarations, and `build`, `check` and `status` compare them with the configuration.
package declared

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
)

// Kind says what a declaration is about.
type Kind string

// The kinds.
const (
	Serves   Kind = "serves"   // the program works on the queue
	Sends    Kind = "sends"    // the program may enqueue jobs in the queue
	Job      Kind = "job"      // the program has the job
	Periodic Kind = "periodic" // under its own worker, the job would be enqueued at set times
	Lacks    Kind = "lacks"    // the program's own code goes on without an installed package that it cannot import
	// Rehearses says that the program's start calls its packages with made-up values. Only the host declares it.
	Rehearses Kind = "rehearses"
)

// Declaration is one statement of a program. abi/ABI.md describes its JSON.
type Declaration struct {
	Kind  Kind   `json:"kind"`
	Queue string `json:"queue"` // the host's name
	Job   string `json:"job"`
	// Name is the program's own name for the queue or the periodic job, or the name of the package. Note then has the file
	// that imports the package.
	Name string `json:"name"`

	// The other fields describe a periodic job. Cron is "" and Every is 0 if no schedule can express its times.
	Cron     string  `json:"cron"`
	Every    float64 `json:"every"` // in seconds
	Timezone string  `json:"timezone"`
	Payload  string  `json:"payload"`
	Note     string  `json:"note"` // what a schedule would not do as the program's own scheduler does
}

// The bounds of one module's declarations: their number, and in bytes the size of each and of all together.
const (
	maxCount = 5000
	MaxSize  = 16 << 10
	maxTotal = 2 << 20
)

// Program is the declarations of a module, in a stable order.
type Program []Declaration

// Of returns the declarations of one kind.
func (p Program) Of(kind Kind) Program {
	return slices.DeleteFunc(slices.Clone(p), func(d Declaration) bool { return d.Kind != kind })
}

// Section is the custom section with what `build` has found out about a module, as one declaration in each line.
const Section = "guesthand.program"

// AppendTo returns a module with the declarations in its Section.
func (p Program) AppendTo(wasm []byte) ([]byte, error) {
	if len(p) == 0 {
		return wasm, nil
	}
	var lines bytes.Buffer
	for _, d := range p {
		if err := json.NewEncoder(&lines).Encode(d); err != nil {
			return nil, err
		}
	}
	return wasmsection.Append(slices.Clip(wasm), Section, lines.Bytes()), nil
}

// Set collects the declarations of all instances of a module. The zero value is empty. Its methods may be called concurrently.
type Set struct {
	mu   sync.Mutex
	all  map[identity]Declaration
	size int
}

// identity is what makes two declarations the same. Each instance repeats them, maybe with another payload.
type identity struct {
	kind             Kind
	queue, job, name string
}

// Add reads one declaration. scrub removes secrets from its payload.
func (s *Set) Add(text []byte, scrub func(string) string) error {
	var d Declaration
	if len(text) > MaxSize || json.Unmarshal(text, &d) != nil || !d.valid() {
		return errors.New("run_describe needs a JSON object of up to 16 KiB, with a known kind and the names that this kind has")
	}
	d.Payload = scrub(d.Payload)
	return s.add(d)
}

// NoteRehearsal adds the declaration Rehearses.
func (s *Set) NoteRehearsal() error { return s.add(Declaration{Kind: Rehearses}) }

func (s *Set) add(d Declaration) error {
	id := identity{d.Kind, d.Queue, d.Job, d.Name}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, known := s.all[id]
	size := s.size - old.size() + d.size()
	if size > maxTotal || (!known && len(s.all) >= maxCount) {
		return errors.New("a module can make 5000 different declarations, with 2 MiB in all")
	}
	s.size = size
	if s.all == nil {
		s.all = map[identity]Declaration{}
	}
	s.all[id] = d
	return nil
}

// Restore replaces the declarations by a result of List.
func (s *Set) Restore(p Program) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all, s.size = map[identity]Declaration{}, 0
	for _, d := range p {
		s.all[identity{d.Kind, d.Queue, d.Job, d.Name}] = d
		s.size += d.size()
	}
}

func (d *Declaration) size() int {
	return len(d.Queue) + len(d.Job) + len(d.Name) + len(d.Cron) + len(d.Timezone) + len(d.Payload) + len(d.Note)
}

func (d *Declaration) valid() bool {
	if strings.ContainsFunc(d.Queue+d.Job+d.Name+d.Cron+d.Timezone+d.Note, unicode.IsControl) {
		return false
	}
	switch d.Kind {
	case Serves, Sends:
		return d.Queue != ""
	case Job:
		return d.Job != ""
	}
	return (d.Kind == Periodic || d.Kind == Lacks) && d.Name != ""
}

// List returns the declarations so far.
func (s *Set) List() Program {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.all), func(a, b Declaration) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Job, b.Job), cmp.Compare(a.Name, b.Name))
	})
}
