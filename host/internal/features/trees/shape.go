package trees

import (
	"cmp"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// This file counts and folds the messages of a tree.

// The most items in the lists of a Tree.
const (
	maxFailures  = 100
	maxFollowUps = 200
	maxJobs      = 200
	maxGroups    = 200
	maxInGroup   = 10
)

// Failed is the state of a tree that no message has.
const Failed = "failed"

// Tree is everything that follows from a message, within the caller's limit.
type Tree struct {
	Mark string `json:"tree"` // "" for a single message that has none
	// State is failed as soon as a message is dead or rejected. Otherwise it is running, cancelled, succeeded or unknown.
	State string `json:"state"`
	// Reason is that of a message which has one.
	Reason string `json:"reason,omitempty"`
	// Ended is true if no message waits or runs.
	Ended       bool      `json:"ended"`
	CancelledAt time.Time `json:"cancelled_at,omitzero"`
	Counts
	Jobs []Job `json:"jobs"` // the most failures first
	// Failures are the dead and rejected messages, and then the ones that wait for a retry.
	Failures []Message `json:"failures"`
	// FollowUps are the messages that the runs of the message in the Query name.
	FollowUps []Message `json:"follow_ups"`
	// Groups has each group before those below it. MoreGroups counts the ones that are left out.
	Groups     []Group `json:"groups"`
	MoreGroups int     `json:"more_groups,omitempty"`
	// Silent and Missing are as in a list of runs.
	Silent  []string `json:"silent,omitempty"`
	Missing []string `json:"missing,omitempty"`
}

// Counts has messages by their state.
type Counts struct {
	Total     int `json:"total"`
	Dead      int `json:"dead"`
	Rejected  int `json:"rejected"`
	Running   int `json:"running"`
	Waiting   int `json:"waiting"`
	Cancelled int `json:"cancelled"`
	Merged    int `json:"merged"`
	Succeeded int `json:"succeeded"`
	Unknown   int `json:"unknown"`
}

func (c *Counts) add(m *message) {
	c.Total += m.count
	switch m.State {
	case Dead:
		c.Dead += m.count
	case Rejected:
		c.Rejected += m.count
	case Running:
		c.Running += m.count
	case Waiting:
		c.Waiting += m.count
	case Stopped:
		c.Cancelled += m.count
	case Merged:
		c.Merged += m.count
	case Unknown:
		c.Unknown += m.count
	default:
		c.Succeeded += m.count
	}
}

func (c *Counts) state() string {
	switch {
	case c.Total == 0:
		return Unknown
	case c.Dead+c.Rejected > 0:
		return Failed
	case c.Running+c.Waiting > 0:
		return Running
	case c.Cancelled > 0:
		return Stopped
	case c.Unknown > 0:
		return Unknown
	}
	return Succeeded
}

// Job has the counts of one job.
type Job struct {
	Queue string `json:"queue"`
	Job   string `json:"job"`
	Counts
}

// Group is the messages with the same job and state whose parents are in one group. A message joins a group above it if that
// is like its own, so that a job which sends to itself takes one line.
type Group struct {
	Depth    int       `json:"depth"`
	Queue    string    `json:"queue"`
	Job      string    `json:"job"`
	State    string    `json:"state"`
	Count    int       `json:"count"`
	Began    time.Time `json:"began"`
	Ended    time.Time `json:"ended,omitzero"`
	Messages []Message `json:"messages"` // the first ones
	// WaitsFor is ForMembers or ForDeadLetters if these are closing messages that their cohorts still hold back.
	WaitsFor string `json:"waits_for,omitempty"`
}

// What a closing message waits for.
const (
	ForMembers     = "members"
	ForDeadLetters = "dead letters" // until they are replayed or dropped
)

// shape returns the tree of some messages. id is the message that was asked for, or "".
func shape(all []*message, id string) Tree {
	t := Tree{Jobs: []Job{}, Failures: []Message{}, FollowUps: []Message{}}
	jobs, named := map[[2]string]int{}, map[string]bool{}
	for _, m := range all {
		if name := [2]string{m.Queue, m.Job}; jobs[name] == 0 {
			t.Jobs = append(t.Jobs, Job{Queue: m.Queue, Job: m.Job})
			jobs[name] = len(t.Jobs)
		}
		t.Jobs[jobs[[2]string{m.Queue, m.Job}]-1].add(m)
		t.add(m)
		t.Reason = cmp.Or(t.Reason, m.Reason)
		if m.failed() {
			t.Failures = append(t.Failures, m.Message)
		}
		if m.ID == id {
			links, _, _ := m.sent()
			for _, l := range links {
				named[l.ID] = true
			}
		}
	}
	for _, m := range all {
		if named[m.ID] && len(t.FollowUps) < maxFollowUps {
			t.FollowUps = append(t.FollowUps, m.Message)
		}
	}
	t.State, t.Ended = t.state(), t.Total > 0 && t.Running+t.Waiting == 0
	slices.SortStableFunc(t.Jobs, func(a, b Job) int { return cmp.Compare(b.Dead+b.Rejected, a.Dead+a.Rejected) })
	final := func(m Message) int { return min(1, m.Ended.Compare(time.Time{})) }
	slices.SortStableFunc(t.Failures, func(a, b Message) int { return final(b) - final(a) })
	t.Jobs, t.Failures = t.Jobs[:min(len(t.Jobs), maxJobs)], t.Failures[:min(len(t.Failures), maxFailures)]
	t.Groups = fold(all).appendBelow([]Group{})
	t.MoreGroups = max(0, len(t.Groups)-maxGroups)
	t.Groups = t.Groups[:len(t.Groups)-t.MoreGroups]
	return t
}

// branch is a Group while it is made.
type branch struct {
	Group
	above *branch
	below []*branch
}

// fold returns a branch without messages, which has those of the tree's first messages below it.
func fold(all []*message) *branch {
	ids, children := map[string]bool{}, map[string][]*message{}
	for _, m := range all {
		ids[m.ID] = m.ID != ""
		children[m.parent] = append(children[m.parent], m)
	}
	top := &branch{Group: Group{Depth: -1}}
	placed := make(map[*message]bool, len(all))
	var place func(m *message, parent *branch)
	place = func(m *message, parent *branch) {
		if placed[m] {
			return
		}
		placed[m] = true
		own := parent.take(m)
		if m.ID != "" {
			for _, child := range children[m.ID] {
				place(child, own)
			}
		}
	}
	for _, m := range all {
		if !ids[m.parent] {
			place(m, top)
		}
	}
	for _, m := range all { // a producer at the broker can forge parents that form a circle
		place(m, top)
	}
	return top
}

// take adds a message whose parent is in b, and returns the message's branch.
func (b *branch) take(m *message) *branch {
	fits := func(b *branch) bool {
		return b.Queue == m.Queue && b.Job == m.Job && b.State == m.State && b.WaitsFor == m.waitsFor
	}
	own := b
	for own != nil && !fits(own) {
		own = own.above
	}
	if i := slices.IndexFunc(b.below, fits); own == nil && i >= 0 {
		own = b.below[i]
	}
	if own == nil {
		own = &branch{above: b, Group: Group{Depth: b.Depth + 1, Queue: m.Queue, Job: m.Job, State: m.State, Began: m.Began, Messages: []Message{},
			WaitsFor: m.waitsFor}}
		b.below = append(b.below, own)
	}
	own.Count += m.count
	if m.Began.Before(own.Began) {
		own.Began = m.Began
	}
	own.Ended = clock.Later(own.Ended, m.Ended)
	if m.ID != "" && len(own.Messages) < maxInGroup {
		own.Messages = append(own.Messages, m.Message)
	}
	return own
}

func (b *branch) appendBelow(list []Group) []Group {
	heldBack := func(b *branch) int { return min(1, len(b.WaitsFor)) } // such a line stands below the members that it waits for
	slices.SortStableFunc(b.below, func(x, y *branch) int { return cmp.Or(heldBack(x)-heldBack(y), x.Began.Compare(y.Began)) })
	for _, next := range b.below {
		list = next.appendBelow(append(list, next.Group))
	}
	return list
}
