package fleet_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// This is the model of TestGuarantees. A new feature joins it with a setting in modelFeatures, with what a user can do in
// modelActions, and with its promise in modelPromises.

// modelFeatures has the settings of handlers. Each mix of one from each row is a handler.
var modelFeatures = [][]struct{ name, toml string }{
	{
		{"every", ""},
		{"unique", "unique = 'json:/key'"},
		{"debounce", "debounce = { key = 'json:/key', wait = '2s' }"},
	}, {
		{"pooled", "sql = 'main'"},
		{"transaction", "sql = { database = 'main', transaction = true }"},
		{"durable", "sql = 'main'\ndurable = true"},
	}, {
		{"free", ""},
		{"limited", "limits = [{ running = 1, key = 'json:/key' }, { rate = '200/s' }]"},
		{"worker", "instances = 'worker'"},
	},
}

// modelActions has what can happen to a key, each as often as it stands here.
var modelActions = []func(*modelKey, *modelTurn){
	(*modelKey).change, (*modelKey).change,
	(*modelKey).repeat, (*modelKey).repeat,
	(*modelKey).repeatAndChange, (*modelKey).repeatAndChange,
	(*modelKey).cancelAndChange,
}

// modelPromises has what must hold for a key when the queue is empty. Each returns how it is broken.
var modelPromises = []func(*modelKey) []string{(*modelKey).lost, (*modelKey).doubled, (*modelKey).revived, (*modelKey).miscounted,
	(*modelKey).misanswered}

// sharedID begins the ids that several changes have.
const sharedID = "shared-"

// modelMix is the settings of one handler.
type modelMix struct {
	features []string
	toml     string
}

func modelMixes() []modelMix {
	mixes := []modelMix{{}}
	for _, row := range modelFeatures {
		var longer []modelMix
		for _, m := range mixes {
			for _, f := range row {
				longer = append(longer, modelMix{append(slices.Clone(m.features), f.name), m.toml + f.toml + "\n"})
			}
		}
		mixes = longer
	}
	return slices.DeleteFunc(mixes, func(m modelMix) bool { return m.has("worker") && m.has("durable") })
}

func (m modelMix) handler() string         { return strings.Join(m.features, "-") }
func (m modelMix) has(feature string) bool { return slices.Contains(m.features, feature) }

// modelKey is one thing that changes, such as a document. Its handler has two jobs.
type modelKey struct {
	modelMix
	number  int
	relayed bool                    // its messages are follow-ups of a handler with transaction = true
	changes []*modelChange          // by version
	earlier int                     // how many of them are from earlier rounds
	last    map[string]*modelChange // by job
	history []string
}

// modelChange is a message, with all its copies.
type modelChange struct {
	drivers.Message
	job                 string
	version             int
	repeated, cancelled bool
	failure             int // the status for its next request, or 0

	writes map[string]int // by step
	ended  int            // the writes of its last step in earlier rounds
	seen   int            // the newest version that a run of it has read

	counted []string // its states in the cohort: that of its relay, and its own

	tickets []string     // of its sends in this round, unless it is a member or is relayed
	ends    []ledger.Row // what a wait for each of them has returned
}

// priority differs between neighbours, so that messages of a key overtake each other. model.js fails a run with another one.
func (c *modelChange) priority() string {
	return drivers.Level(2 * (c.version + 1) % drivers.Levels).String()
}

// modelTurn collects what happens to all keys at one moment. Its lists are carried out in this order.
type modelTurn struct {
	*rand.Rand
	early   []drivers.Message
	cancels []string
	sends   []drivers.Message
	active  map[*modelKey]bool // they have sent something
}

func (k *modelKey) note(what string, c *modelChange) {
	k.history = append(k.history, fmt.Sprintf("%s %d%s", what, c.version, strings.TrimPrefix(c.job, k.handler())))
}

func (k *modelKey) change(turn *modelTurn) {
	job := k.handler() + ".a"
	if turn.IntN(6) == 0 {
		job = k.handler() + ".b"
	}
	k.changeJob(turn, job)
}

func (k *modelKey) changeJob(turn *modelTurn, job string) {
	if k.relayed && turn.active[k] { // two relays at once would have no order
		return
	}
	turn.active[k] = true
	c := &modelChange{job: job, version: len(k.changes), writes: map[string]int{}}
	c.Message = drivers.Message{ID: fmt.Sprintf("%d-%d", k.number, c.version), Job: job,
		Payload: fmt.Appendf(nil, `{"key":%d,"job":%q,"version":%d,"priority":%q}`, k.number, job, c.version, c.priority())}
	c.Priority = c.priority()
	if !k.relayed && !k.isMember(c) && turn.IntN(3) == 0 { // other keys and jobs have this id too
		c.ID = fmt.Sprint(sharedID, turn.IntN(3))
	}
	if k.relayed {
		c.Job = "relay"
	}
	what := "send"
	switch turn.IntN(12) {
	case 0:
		what, c.failure = "send failing", http.StatusInternalServerError
	case 1:
		what, c.failure = "send dying", http.StatusBadGateway
	}
	k.changes = append(k.changes, c)
	k.last[job] = c
	k.note(what, c)
	turn.sends = append(turn.sends, c.Message)
}

// knowsCopies reports whether an inbox takes two messages with one id and payload for the same.
func (k *modelKey) knowsCopies() bool { return k.relayed || !k.has("pooled") }

func (k *modelKey) repeat(turn *modelTurn) {
	from := k.changes
	if k.has("debounce") && !k.relayed && k.knowsCopies() { // a copy looks new while a killed host has the original
		from = from[:k.earlier]
	}
	if len(from) == 0 {
		return
	}
	c := from[len(from)-1-turn.IntN(min(len(from), 4))]
	if c.cancelled {
		return
	}
	c.repeated = true
	turn.active[k] = true
	if k.has("debounce") && !k.knowsCopies() {
		k.last[c.job] = c
	}
	k.note("repeat", c)
	turn.sends = append(turn.sends, c.Message)
}

// repeatAndChange is a producer that was restarted, and begins with something that it has sent already.
func (k *modelKey) repeatAndChange(turn *modelTurn) {
	k.repeat(turn)
	k.change(turn)
}

// cancelAndChange replaces the newest message. The new one also stands for what was merged into that.
func (k *modelKey) cancelAndChange(turn *modelTurn) {
	if !k.relayed && !turn.active[k] && turn.IntN(3) > 0 { // the message of an earlier turn has often ended
		k.change(turn)
		last := len(turn.sends) - 1
		turn.early = append(turn.early, turn.sends[last])
		turn.sends = turn.sends[:last]
	} else if len(k.changes) == k.earlier || turn.active[k] {
		return
	}
	c := k.changes[len(k.changes)-1]
	if strings.HasPrefix(c.ID, sharedID) { // its id would cancel the others too
		return
	}
	if k.has("durable") && (c.repeated || k.relayed) { // a copy waits an hour for a half-done run
		return
	}
	c.cancelled = true
	id := c.ID
	if k.relayed {
		id += ".0"
	}
	k.note("cancel", c)
	turn.cancels = append(turn.cancels, id)
	k.changeJob(turn, c.job)
}

// lost checks that the last change of each job has landed. Without merging, all must.
func (k *modelKey) lost() (broken []string) {
	for _, c := range k.changes {
		landed := c.writes["end"] > 0
		if k.has("unique") {
			landed = slices.ContainsFunc(k.changes, func(run *modelChange) bool {
				return run.job == c.job && run.writes["end"] > 0 && run.seen >= c.version
			})
		}
		if !landed && !c.cancelled && (k.has("every") || c == k.last[c.job]) {
			broken = append(broken, fmt.Sprintf("version %d is lost", c.version))
		}
	}
	return broken
}

// doubled checks that an inbox lets no write land twice, and no message land in part.
func (k *modelKey) doubled() (broken []string) {
	for _, c := range k.changes {
		begun, ended := c.writes["begin"], c.writes["end"]
		stopped := k.has("durable") && c.cancelled
		once := begun <= 1 && (ended == begun || (stopped && ended == 0))
		if c.writes["relay"] > 1 || (!k.has("pooled") && !once) {
			broken = append(broken, fmt.Sprintf("version %d has the writes %v, want each once", c.version, c.writes))
		}
	}
	return broken
}

// revived checks that the copy of a debounced message does not bring back an old state.
func (k *modelKey) revived() (broken []string) {
	for _, c := range k.changes[:k.earlier] {
		if k.has("debounce") && k.knowsCopies() && c.writes["end"] > c.ended {
			broken = append(broken, fmt.Sprintf("version %d of an earlier round has run", c.version))
		}
	}
	return broken
}

// isMember reports whether a change belongs to the cohort of this round.
func (k *modelKey) isMember(c *modelChange) bool {
	return c.version >= k.earlier && (k.number+c.version)%5 == 0
}

// miscounted checks that the cohort has each member once, and as a success only if its own run has landed.
func (k *modelKey) miscounted() (broken []string) {
	for _, c := range k.changes[k.earlier:] {
		if !k.isMember(c) {
			continue
		}
		got := strings.Join(c.counted, " ")
		relay := ""
		if k.relayed {
			relay = "succeeded "
		}
		succeeded := got == relay+"succeeded" && c.writes["end"] > 0
		cancelled := got == relay+"cancelled" && c.cancelled
		if !succeeded && !cancelled {
			broken = append(broken, fmt.Sprintf("version %d has the writes %v, and counts as %q", c.version, c.writes, got))
		}
	}
	return broken
}

// misanswered checks that each send gets its own result, or with merging that of a change of the same key and job.
func (k *modelKey) misanswered() (broken []string) {
	anyCancelled := slices.ContainsFunc(k.changes, func(c *modelChange) bool { return c.cancelled })
	for _, c := range k.changes {
		for _, end := range c.ends {
			ran := slices.IndexFunc(k.changes, func(other *modelChange) bool { return bytes.Equal(other.Payload, end.Result) })
			var right bool
			switch end.Outcome {
			case "success":
				right = ran == c.version || (!k.has("every") && ran >= 0 && k.changes[ran].job == c.job)
			case "cancelled":
				right = c.cancelled || (!k.has("every") && anyCancelled)
			}
			if !right {
				broken = append(broken, fmt.Sprintf("a wait for version %d returns %s with %q %s", c.version, end.Outcome, end.Result, end.Error))
			}
		}
	}
	return broken
}

func (k *modelKey) endRound() {
	k.earlier = len(k.changes)
	k.history = append(k.history[max(0, len(k.history)-20):], "rest")
	for _, c := range k.changes {
		c.ended = c.writes["end"]
		c.tickets, c.ends = nil, nil
	}
}
