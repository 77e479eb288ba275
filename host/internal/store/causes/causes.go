// Package causes groups dead letters by their cause: the queue, the job, and the reason without what differs from
// message to message, such as ids and numbers. Hundreds of dead letters usually have a handful of causes.
package causes

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

const (
	// maxCauses is the most families of a Groups. If there are more, the rarest ones become one group.
	maxCauses = 1000
	// maxCustomers is the most customers that are counted for each cause, and topCustomers the most that are listed.
	maxCustomers = 1000
	topCustomers = 5
)

// Cause is what a group of dead letters has in common.
type Cause struct {
	ID    string `json:"id"` // the same on every host and after a restart; "" for the group of rare causes
	Queue string `json:"queue"`
	Job   string `json:"job"`
	// Text is the reason. A "…" stands for parts that differ.
	Text  string    `json:"text"`
	Count int       `json:"count"`
	First time.Time `json:"first,omitzero"` // the earliest death
	Last  time.Time `json:"last,omitzero"`
	// Digest is the version of the module that ran before the earliest death; "" if none did.
	Digest string `json:"digest"`
	// Example is the id of the message that died last.
	Example string `json:"example"`
	// After is the entry before the first of the letters, so that a search for them can begin there.
	After string `json:"after,omitempty"`
	// Customers are the customers with the most letters. Others is how many more there are.
	Customers []Customer `json:"customers"`
	Others    int        `json:"other_customers"`
	// Versions has the lines of the source at which the latest versions have failed, the earliest version first.
	Versions []Version `json:"versions,omitempty"`
	// Family is set if the cause is told from others only by a name in its error. It is an id that selects the letters of them all.
	Family string `json:"family,omitempty"`
	// Replayed: one of the letters has died before, so the cause may be older than First.
	Replayed bool `json:"-"`
}

// Customer is how many dead letters of a cause one customer has.
type Customer struct {
	Name  string `json:"name"`
	Count int    `json:"count"`
}

// ID names a cause, or any other problem that has a queue, a job and a text.
func ID(queue, job, text string) string {
	sum := sha256.Sum256([]byte(queue + "\x00" + job + "\x00" + text))
	return hex.EncodeToString(sum[:5])
}

// Of returns the id of a dead letter's cause.
func Of(l drivers.DeadLetter) string {
	reason := read(cmp.Or(l.Reason, l.Outcome))
	if n := nameIn(reason.line, l); n.text != "" {
		return partID(l, reason, n)
	}
	return ID(l.Queue, l.Job, reason.identity)
}

// Selects reports whether an id is that of a dead letter's cause, or of its family.
func Selects(id string, l drivers.DeadLetter) bool {
	reason := read(cmp.Or(l.Reason, l.Outcome))
	return id == ID(l.Queue, l.Job, reason.identity) || id == partID(l, reason, nameIn(reason.line, l))
}

// Groups collects the dead letters of a queue by cause. The zero value is empty.
type Groups struct {
	// Customer returns the customer of a dead letter, or "". It may be nil.
	Customer func(drivers.DeadLetter) string

	groups map[string]*group
	rare   Cause // the letters of causes for which there was no room
	count  int
	last   string  // the entry that was added last
	list   []Cause // what List returned, until the next Add
}

// group is a cause whose Text is what all reasons have in common.
type group struct {
	Cause
	reason    string // of the first letter
	varies    bool   // another letter has another reason
	customers map[string]int
	versions  versions
	family
}

// Len returns how many dead letters were added.
func (g *Groups) Len() int { return g.count }

// Add adds a dead letter and returns the id of its cause.
func (g *Groups) Add(l drivers.DeadLetter) string {
	reason := read(cmp.Or(l.Reason, l.Outcome))
	c := g.group(l.Queue, l.Job, reason)
	n, line, customer := nameIn(reason.line, l), lineOf(l.Reason), ""
	if g.Customer != nil {
		customer = g.Customer(l)
	}
	id := c.ID
	if part := c.partFor(l, reason, n, line); part != nil {
		part.add(l, reason, line, customer, g.last)
		id = part.ID
	}
	c.add(l, reason, line, customer, g.last)
	g.last = l.Entry
	g.count++
	g.list = nil
	return id
}

// add counts a letter, which follows the entry after.
func (c *group) add(l drivers.DeadLetter, reason reading, line int, customer, after string) {
	if c.Count == 0 {
		c.reason, c.After = reason.line, after
	}
	c.varies = c.varies || c.reason != reason.line
	c.Count++
	c.Replayed = c.Replayed || l.Replays > 0
	if c.First.IsZero() || l.Died.Before(c.First) {
		c.First, c.Digest = l.Died, l.Digest
	}
	if !l.Died.Before(c.Last) {
		c.Last, c.Example = l.Died, l.ID
	}
	c.versions.add(l, line)
	if customer != "" && (c.customers[customer] > 0 || len(c.customers) < maxCustomers) {
		c.customers[customer]++
	}
}

// group returns a group, and creates it if it is missing.
func (g *Groups) group(queue, job string, reason reading) *group {
	id := ID(queue, job, reason.identity)
	c := g.groups[id]
	if c != nil {
		return c
	}
	if len(g.groups) >= maxCauses {
		g.makeRoom()
	}
	if g.groups == nil {
		g.groups = map[string]*group{}
	}
	c = &group{Cause: Cause{ID: id, Queue: queue, Job: job, Text: reason.common}, customers: map[string]int{}}
	g.groups[id] = c
	return c
}

// makeRoom forgets the rarer half of the causes. So a frequent cause is found even if it begins after many others.
func (g *Groups) makeRoom() {
	all := slices.SortedFunc(maps.Values(g.groups), func(a, b *group) int { return byCount(a.Cause, b.Cause) })
	for _, c := range all[maxCauses/2:] {
		if g.rare.Count == 0 {
			g.rare = Cause{Queue: c.Queue, Text: "many other reasons", First: c.First, Customers: []Customer{}}
		}
		g.rare.Count += c.Count
		if c.First.Before(g.rare.First) {
			g.rare.First = c.First
		}
		g.rare.Last = clock.Later(g.rare.Last, c.Last)
		delete(g.groups, c.ID)
	}
}

func byCount(a, b Cause) int { return cmp.Or(b.Count-a.Count, strings.Compare(a.ID, b.ID)) }

// List returns the causes, those with the most dead letters first.
func (g *Groups) List() []Cause {
	if g.list == nil {
		for _, c := range g.groups {
			if len(c.parts) == 0 {
				g.list = append(g.list, c.summary())
			}
			for _, part := range c.parts {
				g.list = append(g.list, part.summary())
			}
		}
		if g.rare.Count > 0 {
			g.list = append(g.list, g.rare)
		}
		slices.SortFunc(g.list, byCount)
	}
	return slices.Clone(g.list)
}

func (c *group) summary() Cause {
	s := c.Cause
	s.Versions = c.versions.list()
	if !c.varies {
		s.Text = short(c.reason)
	}
	top := make([]Customer, 0, len(c.customers))
	for name, n := range c.customers {
		top = append(top, Customer{name, n})
	}
	slices.SortFunc(top, func(a, b Customer) int { return cmp.Or(b.Count-a.Count, strings.Compare(a.Name, b.Name)) })
	s.Customers = top[:min(len(top), topCustomers)]
	s.Others = len(top) - len(s.Customers)
	return s
}
