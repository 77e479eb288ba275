package tape

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/capability"
)

// Between two runs of a message, an operator may change the handler's settings and secrets, and credentials may expire.
// Settings stay as they were. Secrets and credentials are new, because the old ones no longer work, so they must not make
// a call another one.

// Settings are values of the handler's config by name. nil stands for one that is not set.
type Settings map[string]*string

// SettingsOf returns the settings that the last run of a journal must find. Unless it is strict, it leaves out those from
// before the replay of a dead letter, because the operator may have corrected one.
func SettingsOf(past []Step, strict bool) Settings {
	if strict {
		all := readIn(past)
		if all[EnvironmentName] == nil && past[0].Run.Secrets == "" { // a released host gave no environment
			all[EnvironmentName] = new(string)
		}
		return all
	}
	prior := past[len(past)-1].Run.Tally.Prior
	return readIn(past[slices.IndexFunc(past, func(s Step) bool { return s.Run != nil && s.Run.Tally.Prior == prior }):])
}

func readIn(past []Step) Settings {
	all := Settings{}
	for _, s := range past {
		if s.Read != nil {
			maps.Copy(all, *s.Read)
		}
	}
	return all
}

// Over returns a handler's config with these settings in place of its own.
func (s Settings) Over(values map[string]string) map[string]string {
	values = maps.Clone(values)
	for name, v := range s {
		switch {
		case v == nil:
			delete(values, name)
		case values == nil:
			values = map[string]string{name: *v}
		default:
			values[name] = *v
		}
	}
	return values
}

// inputs is what a durable run knows about the inputs of the earlier ones.
type inputs struct {
	kept    Settings     // they stay as they are
	answers []pastAnswer // that this run has repeated
	hint    string       // for the error text, if the run fails
}

type pastAnswer struct {
	index int
	call  *StepCall
	*capability.Answer
}

// maxUnset is how many names a run may ask for in vain, and maxName how long they may be. Further ones are not kept.
const maxUnset, maxName = 1000, 256

// Setting returns one of the handler's values as the message knows it. t may be nil.
func (t *Tape) Setting(values map[string]string, name string) (string, bool) {
	value, ok := values[name]
	if t == nil || !t.still && t.durable == nil || !ok && (len(name) > maxName || len(t.read) >= maxUnset) {
		return value, ok
	}
	var current *string
	if ok {
		current = &value
	}
	if v := t.setting(name, current); v != nil {
		return *v, true
	}
	return "", false
}

// Lacks reports whether the message has found a setting absent, so that it stays absent. t may be nil.
func (t *Tape) Lacks(name string) bool {
	if t == nil || t.durable == nil {
		return false
	}
	value, read := t.kept[name]
	return read && value == nil
}

// setting returns the value that the message has for a name. It notes one that the journal does not have yet.
func (t *Tape) setting(name string, v *string) *string {
	if t.durable != nil {
		if kept, ok := t.kept[name]; ok {
			return kept
		}
		if t.kept == nil {
			t.kept = Settings{}
		}
		t.kept[name] = v
	}
	if t.read == nil {
		t.read = Settings{}
	}
	t.read[name] = v
	return v
}

// adopt counts what an image's instance has read as read by this run. If the message knows other values, it needs an
// instance that has started with those.
func (t *Tape) adopt(read Settings) {
	if t.durable == nil {
		return
	}
	for name, has := range read {
		if name == EnvironmentName {
			t.noteEnvironment(has)
		} else if want := t.setting(name, has); (want == nil) != (has == nil) || want != nil && *want != *has {
			t.run.End(t.diverge("config."+name, "one value", "another"))
		}
	}
}

// marks finds what a secrets.Scrubber has put into a target.
var marks = regexp.MustCompile(`\[secret\.[^\]]*\]`)

// sameButForSecrets reports whether a call repeats an earlier one although their sums differ. A sum cannot tell, because a
// secret may stand anywhere, also in a signature. But the module that has made the earlier calls makes the same ones again
// if only a secret has a new value.
func (t *Tape) sameButForSecrets(was pastCall, is *StepCall) bool {
	then, now := was.by, t.current
	switch {
	case t.digest != now.Digest || was.Name != is.Name:
		return false
	case then.Secrets == "": // released hosts noted neither secrets nor settings
		return fits(was.Target, is.Target)
	case then.Secrets != now.Secrets && then.SecretNames == now.SecretNames && (now.Strict || then.Tally.Prior == now.Tally.Prior):
		return true
	case then.Secrets != now.Secrets || len(now.Expired) > 0:
		// A further secret, a corrected setting or a renewed answer can also send the handler another way.
		return withoutQuery(was.Target) == withoutQuery(is.Target)
	}
	return false
}

// fits reports whether a target with its secrets can be the one without them. The queries do not count.
func fits(plain, hidden string) bool {
	parts := marks.Split(withoutQuery(hidden), -1)
	for i := range parts {
		parts[i] = regexp.QuoteMeta(parts[i])
	}
	same, err := regexp.MatchString("^"+strings.Join(parts, ".*")+"$", withoutQuery(plain))
	return err == nil && same // an error means that the target is too long to be a pattern
}

// renews reports whether a call is made again, because the credentials in its answer have expired.
func (t *Tape) renews(x *Exchange, call *StepCall, a *capability.Answer) bool {
	t.answers = append(t.answers, pastAnswer{x.index, call, a})
	if x.write || x.Op.Tentative || t.current.Strict || !slices.Contains(t.current.Expired, x.index) {
		return false
	}
	x.expired = a
	return true
}

// renewed lets the new answer to such a call take the place of the old one, unless the call has failed.
func (t *Tape) renewed(x *Exchange) {
	fresh := x.Answer
	x.recall(x.expired)
	if fresh != nil && fresh.Status < http.StatusBadRequest {
		x.Answer, x.Err = fresh, nil
	}
}

// minCredential keeps a word like "no" from being found in every answer.
const minCredential = 4

func (a pastAnswer) has(credential string) bool {
	escaped := strings.ReplaceAll(credential, "/", `\/`) // as PHP writes JSON
	return bytes.Contains(a.Body, []byte(credential)) || bytes.Contains(a.Body, []byte(escaped)) ||
		strings.Contains(capability.HeaderLines(a.Header), credential)
}

// sourcesOf returns the calls of earlier runs whose answers have one of the credentials.
func (t *Tape) sourcesOf(credentials []string) (calls []int) {
	for _, c := range credentials {
		for _, a := range t.answers {
			if len(c) < minCredential || !a.has(c) {
				continue
			}
			calls = append(calls, a.index)
			if a.call.Write {
				t.hint = fmt.Sprintf("an earlier run got the refused token from %s; if that call changes nothing, list it in "+
					"durable.reads, and the next run asks for a new token", withoutQuery(a.call.Target))
			}
		}
	}
	return calls
}
