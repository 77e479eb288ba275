package samples

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
)

// Trace is what the outside can see of a run.
type Trace struct {
	Drawn int // random bytes
	// Asides are the questions of libraries. Their premises may be nil.
	Asides map[Question]capability.Premise
	Shared Shared
	// Stack returns the script's calls in progress, innermost first. It is nil unless the caller wants the places of differences.
	Stack func() []profile.Frame

	effects []effect
	size    int
	sites   map[string]drawn
	excused int // the part of Drawn that is Shared
}

// Question identifies a call that is capability.Role.Aside.
type Question struct{ Name, Target, Body string }

// effect is a call, or a part of how a run has ended. Only its name, its place and the names of its parts may be shown.
type effect struct {
	name, text string
	context    string // see capability.Role
	header     string // a line for each
	body       string // the end of text
	place      string // see madeBy
	opens      bool
	digested   bool // the text has only the digest of the body
}

// maxText is the length from which only the digest of an effect is kept, and maxTrace the size of a trace that is Full.
const maxText, maxTrace = 64 << 10, 8 << 20

// Full reports whether the run must end, because its trace takes too much memory.
func (t *Trace) Full() bool { return t.size > maxTrace }

// Add notes a part of how the run has ended.
func (t *Trace) Add(name, head string, body []byte) {
	const overhead = 256
	digested := len(body) > maxText
	if digested {
		body = fmt.Appendf(nil, "%x", sha256.Sum256(body))
	}
	text := head + "\n" + string(body)
	t.effects = append(t.effects, effect{name: name, text: text, body: text[len(head)+1:], digested: digested})
	t.size += overhead + len(name) + len(head) + len(body)
}

// Call notes a call.
func (t *Trace) Call(c *capability.Call, role capability.Role) {
	last := len(t.effects) - 1
	switch {
	case role.Aside:
		if t.Asides == nil {
			t.Asides = map[Question]capability.Premise{}
		}
		const premiseSize = 4 << 10 // about
		t.Asides[Question{c.Name, c.Target, string(c.Body)}] = role.Premise
		t.size += premiseSize + len(c.Target) + len(c.Body)
	case role.Closes && last >= 0 && t.effects[last].opens:
		t.effects = t.effects[:last]
	default:
		header := capability.HeaderLines(c.Header)
		t.Add("the call "+c.Name+" "+role.Target, fmt.Sprintln(c.Name, role.Target, c.TTL, header), c.Body)
		d := &t.effects[last+1]
		d.opens, d.context = role.Opens, role.Context
		if t.Stack != nil {
			d.header, d.place = header, madeBy(t.Stack())
		}
		t.size += len(role.Context)
	}
}

// maxSeeds is with how many seeds Compare looks for what is random.
const maxSeeds = 16

// Compare returns how a warm run differs from a cold one, or "". twins makes both with the seed of the given number.
func Compare(twins func(seed int) (cold, warm *Trace, err error)) (difference string, err error) {
	var kept, setting string
	difference, err = compareEffects(func(seed int) (cold, warm *Trace, err error) {
		if cold, warm, err = twins(seed); err == nil && kept == "" {
			kept, setting = keptDraws(cold, warm)
		}
		return cold, warm, err
	})
	switch {
	case err != nil || kept == "":
		return difference, err
	case difference != "": // the numbers may be what has changed, so no setting is safe
		return kept + "; it also " + difference, nil
	case setting != "":
		return kept + "; if no message makes an id, key or nonce from them, set " + setting, nil
	}
	return kept, nil
}

// compareEffects is Compare for what the outside can see.
//
// Go's maps use up numbers of math/rand, so the same seed may give a warm run other numbers. Therefore a part of a word may
// differ if it changes with the seed in both runs.
func compareEffects(twins func(seed int) (cold, warm *Trace, err error)) (difference string, err error) {
	var colds, warms pattern
	var firstCold, firstWarm []effect
	var unlikeCold, unlikeWarm [2]effect // the effect that differs, with the first and with the latest seed
	for seed := range maxSeeds {
		cold, warm, err := twins(seed)
		if err != nil {
			return "", err
		}
		if name, differs := extraEffect(cold, warm); differs {
			return name, nil
		}
		if seed == 0 && slices.Equal(cold.effects, warm.effects) {
			return "", nil
		}
		if name, differs := otherContext(cold, warm); differs {
			return "makes " + name + " under other settings", nil
		}
		if name, differs := otherDigest(cold, warm); differs {
			return "changes " + name + ", which is too large to look for random parts; use a smaller sample", nil
		}
		if !colds.add(cold) || !warms.add(warm) {
			break
		}
		i := colds.firstUnlike(warms)
		if i < 0 {
			return "", nil
		}
		if seed == 0 {
			firstCold, firstWarm = cold.effects, warm.effects
		}
		unlikeCold, unlikeWarm = [2]effect{firstCold[i], cold.effects[i]}, [2]effect{firstWarm[i], warm.effects[i]}
	}
	return "changes " + unlikeCold[1].name + otherParts(unlikeCold, unlikeWarm) + unlikeCold[1].place, nil
}

// extraEffect describes the first effect that only one of the runs has, if their numbers differ.
func extraEffect(cold, warm *Trace) (string, bool) {
	verb, more, fewer := "leaves out ", cold.effects, warm.effects
	if len(more) == len(fewer) {
		return "", false
	}
	if len(more) < len(fewer) {
		verb, more, fewer = "adds ", fewer, more
	}
	i := 0
	for i < len(fewer) && more[i].name == fewer[i].name {
		i++
	}
	return verb + more[i].name + more[i].place, true
}

// otherContext names the first call that is the same in both runs, but has another context.
func otherContext(cold, warm *Trace) (string, bool) {
	for i, d := range cold.effects {
		if d.name == warm.effects[i].name && d.context != warm.effects[i].context {
			return d.name, true
		}
	}
	return "", false
}

// otherDigest names the first large body that differs. One random byte changes all of a digest, and would excuse the rest.
func otherDigest(cold, warm *Trace) (string, bool) {
	digest := func(d effect) string { return d.text[strings.LastIndexByte(d.text, '\n'):] }
	for i, d := range cold.effects {
		if (d.digested || warm.effects[i].digested) && digest(d) != digest(warm.effects[i]) {
			return d.name, true
		}
	}
	return "", false
}

// pattern has the words of each effect.
type pattern [][]ends

// ends are the beginning and the end of a word, as far as all seeds agree. A key such as NAME_RANDOM is one word.
type ends struct {
	head, tail string
	random     bool
}

// narrow keeps what the word of another seed has too.
func (e *ends) narrow(other string) {
	e.random = e.random || other != e.head
	head, tail := 0, 0
	for head < min(len(e.head), len(other)) && e.head[head] == other[head] {
		head++
	}
	for tail < min(len(e.tail), len(other)) && e.tail[len(e.tail)-1-tail] == other[len(other)-1-tail] {
		tail++
	}
	e.head, e.tail = e.head[:head], e.tail[len(e.tail)-tail:]
}

var word = lazy.Regexp(`\w+|\W+`)

// add reports whether the trace has the shape of the earlier ones.
func (p *pattern) add(t *Trace) bool {
	var next pattern
	for _, d := range t.effects {
		var words []ends
		for _, w := range word.FindAllString(d.text, -1) {
			words = append(words, ends{head: w, tail: w})
		}
		next = append(next, words)
	}
	if *p == nil {
		*p = next
	}
	if !slices.EqualFunc(*p, next, func(a, b []ends) bool { return len(a) == len(b) }) {
		return false
	}
	for i, words := range *p {
		for j := range words {
			words[j].narrow(next[i][j].head)
		}
	}
	return true
}

// firstUnlike returns the index of the first effect that differs, or -1. Both have as many.
func (p pattern) firstUnlike(other pattern) int {
	for i := range p {
		if !slices.Equal(p[i], other[i]) {
			return i
		}
	}
	return -1
}
